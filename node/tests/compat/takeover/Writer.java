package raftkeeper.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** The Curator version of writer.py. It follows the addresses that the servers publish, as Curator does by default. */
public final class Writer {
    private Writer() {}

    public static void main(String[] arguments) throws Exception {
        int timeoutMs = Integer.parseInt(arguments[2]) * 1000;
        CuratorFramework client =
                CuratorFrameworkFactory.newClient(arguments[0], timeoutMs, timeoutMs, new RetryForever(100));
        client.start();
        InterProcessMutex lock = new InterProcessMutex(client, "/curator-lock");
        for (int turn = 0; ; turn++) {
            lock.acquire();
            Path held = Files.createFile(Path.of("../curator-lock"));
            for (int step = 0; step < 5; step++) {
                String name = arguments[1] + "-" + turn + "-" + step;
                client.create().idempotent().forPath("/writes/" + name, new byte[0]);
                long session = client.getZookeeperClient().getZooKeeper().getSessionId();
                System.out.println("acknowledged " + name + " " + session);
                Thread.sleep(50);
            }
            Files.delete(held);
            lock.release();
        }
    }
}
