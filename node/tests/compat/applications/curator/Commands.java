package raftkeeper.compat;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.KeeperException;

/** Holds a Curator lock, and executes one command for each line of standard input. Argument: connection string. */
public final class Commands {
    private static final String LOCK = "/curator-lock";

    private Commands() {}

    public static void main(String[] arguments) throws Exception {
        // Keep the connection string, whatever the servers advertise.
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(arguments[0])
                .ensembleTracker(false).retryPolicy(new ExponentialBackoffRetry(100, 3)).build();
        client.start();
        String held = acquire(client);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            String result = "";
            try {
                switch (line) {
                    // Writing to the lock's own znode succeeds only while the lock is held.
                    case "write" -> client.setData().forPath(held);
                    case "sessions" -> result += client.getZookeeperClient().getZooKeeper().getSessionId();
                    default -> throw new IllegalArgumentException("unknown command " + line);
                }
            } catch (KeeperException error) {
                error.printStackTrace();
                result = "failed";
                if (error.code() == KeeperException.Code.NONODE) {
                    held = acquire(client);
                }
            }
            System.out.println(result);
        }
        client.close();
    }

    /** Acquires the lock, and returns the path of the znode that represents it. */
    private static String acquire(CuratorFramework client) throws Exception {
        InterProcessMutex lock = new InterProcessMutex(client, LOCK);
        lock.acquire();
        return lock.getParticipantNodes().iterator().next();
    }
}
