package raftkeeper.compat;

import java.util.Set;
import org.apache.curator.framework.CuratorFramework;

/** Checks that a client with default settings discovers the ensemble's members. */
final class Members {
    private Members() {}

    static void clientKnowsEveryMember(CuratorFramework first, CuratorFramework second, String root)
            throws Exception {
        Set<String> given = addresses(first);
        if (given.size() == 1) {
            return; // a standalone server has no member list
        }
        Expect.becomes(
                () -> first.getCurrentConfig().getAllMembers().size() == given.size(),
                "ZooKeeper's library reads /zookeeper/config");
        Expect.equal(given, addresses(first), "the addresses after reading the config");
    }

    private static Set<String> addresses(CuratorFramework client) {
        return Set.of(client.getZookeeperClient().getCurrentConnectionString().split(","));
    }
}
