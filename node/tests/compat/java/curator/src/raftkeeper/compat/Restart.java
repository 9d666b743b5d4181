package raftkeeper.compat;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.NodeCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;

/** Checks that sessions, ephemerals, locks, leadership and watches survive a server restart. */
@SuppressWarnings("deprecation")
final class Restart {
    /** The parent process restarts the server when it reads this line, and replies with {@code DONE}. */
    private static final String ASK = "RESTART";

    private static final String DONE = "RESTARTED";

    private static final BufferedReader STARTER =
            new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

    private Restart() {}

    static void recipesSurviveARestart(
            CuratorFramework first, CuratorFramework second, String root) throws Exception {
        first.create().creatingParentsIfNeeded().forPath(root + "/watched", new byte[] {1});
        InterProcessMutex held = new InterProcessMutex(first, root + "/lock");
        held.acquire();
        try (PersistentNode node =
                        new PersistentNode(
                                first, CreateMode.EPHEMERAL, false, root + "/mine", new byte[] {1});
                CuratorCache tree = CuratorCache.build(first, root);
                NodeCache watched = new NodeCache(first, root + "/watched");
                LeaderLatch latch = new LeaderLatch(first, root + "/latch", "one")) {
            node.start();
            tree.start();
            watched.start(true);
            latch.start();
            Expect.becomes(() -> first.checkExists().forPath(root + "/mine") != null, "the ephemeral znode exists");
            Expect.becomes(latch::hasLeadership, "the latch has leadership");
            Expect.becomes(() -> tree.get(root + "/watched").isPresent(), "the cache is populated");
            long session = first.getZookeeperClient().getZooKeeper().getSessionId();
            long created = first.checkExists().forPath(root + "/mine").getCzxid();

            askForRestart();

            second.setData().forPath(root + "/watched", new byte[] {2});
            Expect.becomes(() -> Caches.first(watched.getCurrentData()) == 2, "the old watch fires");
            Expect.becomes(
                    () -> tree.get(root + "/watched").map(Caches::first).orElse(-1) == 2,
                    "the recursive watch fires");
            Expect.equal(
                    session,
                    first.getZookeeperClient().getZooKeeper().getSessionId(),
                    "the session after the restart");
            Expect.equal(
                    created,
                    second.checkExists().forPath(root + "/mine").getCzxid(),
                    "the zxid of the ephemeral's creation");
            Expect.that(
                    !new InterProcessMutex(second, root + "/lock").acquire(200, TimeUnit.MILLISECONDS),
                    "the lock is still held");
            held.release();
            Expect.becomes(latch::hasLeadership, "the latch regains leadership");
        }
    }

    /** Also checks that the watch does not fire early, which a migration that changed zxids would cause. */
    static void lockAndWatchSurviveARestart(
            CuratorFramework first, CuratorFramework second, String root) throws Exception {
        first.create().forPath(root + "/lock");
        InterProcessMutex held = new InterProcessMutex(first, root + "/lock");
        held.acquire();
        AtomicInteger events = new AtomicInteger();
        Watcher watcher = event -> events.addAndGet(event.getPath() == null ? 0 : 1);
        first.getData().usingWatcher(watcher).forPath(root);
        long session = first.getZookeeperClient().getZooKeeper().getSessionId();

        askForRestart();

        Expect.equal(1, first.getChildren().forPath(root + "/lock").size(), "the lock's holders");
        Expect.equal(0, events.get(), "the watch events before a change");
        second.setData().forPath(root, new byte[] {2});
        Expect.becomes(() -> events.get() == 1, "the old watch fires");
        Expect.equal(
                session,
                first.getZookeeperClient().getZooKeeper().getSessionId(),
                "the session after the restart");
        Expect.that(
                !new InterProcessMutex(second, root + "/lock").acquire(200, TimeUnit.MILLISECONDS),
                "the lock is still held");
        held.release();
    }

    private static void askForRestart() throws IOException {
        System.out.println(ASK);
        System.out.flush();
        Expect.equal(DONE, String.valueOf(STARTER.readLine()), "the test driver's response");
    }
}
