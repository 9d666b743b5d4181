package raftkeeper.compat;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Creates the Curator clients for the checks. */
final class Clients {
    private static final int SESSION_TIMEOUT_MS = 20_000;
    private static final int CONNECTION_TIMEOUT_MS = 15_000;

    /** Unhandled background errors. Flink, Druid and others exit on the first one. */
    private static final Queue<String> UNHANDLED = new ConcurrentLinkedQueue<>();

    private Clients() {}

    static void expectNothingUnhandled() {
        Expect.that(UNHANDLED.isEmpty(), "Curator reported unhandled errors: " + UNHANDLED);
    }

    static CuratorFramework open(String address) throws Exception {
        CuratorFramework client =
                CuratorFrameworkFactory.newClient(
                        address,
                        SESSION_TIMEOUT_MS,
                        CONNECTION_TIMEOUT_MS,
                        new ExponentialBackoffRetry(100, 8));
        client.getUnhandledErrorListenable()
                .addListener((message, error) -> UNHANDLED.add(message + ": " + error));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    /**
     * Makes the client's next reads see all acknowledged writes. As in ZooKeeper, a member may otherwise serve stale
     * data.
     */
    static void sync(CuratorFramework client) throws Exception {
        client.sync().forPath("/");
    }
}
