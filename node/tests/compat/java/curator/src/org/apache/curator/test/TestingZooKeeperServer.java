package org.apache.curator.test;

import java.io.Closeable;
import java.io.File;
import java.io.IOException;
import java.net.Socket;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/**
 * Shadows Curator's class of the same name. A group whose IDs start at 1 bootstraps an ensemble; other members wait to
 * be added to one.
 */
public final class TestingZooKeeperServer implements Closeable {
    static final String HOST = "127.0.0.1";
    private static final long START_DEADLINE_S = 60;
    private static final long POLL_MS = 20;

    private final InstanceSpec member;
    private final List<InstanceSpec> members;
    private final boolean bootstraps;
    private Process process;

    TestingZooKeeperServer(InstanceSpec member, List<InstanceSpec> members) {
        this.member = member;
        this.members = members;
        bootstraps = members.get(0).getServerId() == 1;
    }

    public InstanceSpec getInstanceSpec() {
        return member;
    }

    /** Starts the node. Curator's tests use the election port as the member's peer address. */
    public void start() throws IOException {
        if (process != null) {
            return;
        }
        Map<String, Object> options = new LinkedHashMap<>();
        options.put("client-port", member.getPort());
        options.put("client-address", HOST + ":" + member.getPort());
        options.put("peer-port", member.getElectionPort());
        options.put("peer-secret-file", System.getProperty("raftkeeper.secret"));
        options.put("storage-data-dir", new File(member.getDataDirectory(), "data"));
        options.put("http-enabled", false);
        options.put("features-reconfig", true);
        options.put(
                "auth-super-digest",
                System.getProperty("zookeeper.DigestAuthenticationProvider.superDigest"));
        if (bootstraps) {
            options.put(
                    "ensemble-members",
                    members.stream()
                            .map(one -> one.getServerId() + "=" + HOST + ":" + one.getElectionPort())
                            .collect(Collectors.joining(",")));
            options.put("ensemble-member", member.getServerId());
            options.put("ensemble-bootstrap", true);
        } else {
            options.put("ensemble-join", true);
        }
        List<String> command = new ArrayList<>();
        command.addAll(List.of(System.getProperty("raftkeeper.python"), "-m", "raftkeeper", "server"));
        options.forEach((name, value) -> command.addAll(List.of("--" + name, value.toString())));
        File log = new File(System.getProperty("raftkeeper.logs"), member.getPort() + ".log");
        process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log).start();
        // Some Curator tests leak a server, because theirs run in the test's JVM.
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    void awaitListener() throws Exception {
        int port = bootstraps ? member.getPort() : member.getElectionPort();
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(START_DEADLINE_S);
        while (true) {
            try {
                new Socket(HOST, port).close();
                return;
            } catch (IOException error) {
                if (System.nanoTime() > end) {
                    throw error;
                }
                Thread.sleep(POLL_MS);
            }
        }
    }

    @Override
    public void close() {
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
    }
}
