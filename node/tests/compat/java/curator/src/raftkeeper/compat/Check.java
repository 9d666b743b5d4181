package raftkeeper.compat;

import org.apache.curator.framework.CuratorFramework;

/** A check of one recipe. It throws if it fails. */
@FunctionalInterface
interface Check {
    /** Runs the check below its own {@code root}, with two separate sessions. */
    void run(CuratorFramework first, CuratorFramework second, String root) throws Exception;
}
