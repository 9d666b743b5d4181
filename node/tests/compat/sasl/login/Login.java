package raftkeeper.compat;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;

/**
 * Authenticates with its JAAS file, creates the znode in argument 2, and reads another client's znode in argument 3.
 */
public final class Login {
    private static final int SESSION_MS = 30_000;
    private static final int DEADLINE_S = 30;

    private interface Request {
        Object run() throws KeeperException, InterruptedException;
    }

    private Login() {
    }

    @SuppressWarnings("try") // its close may be interrupted
    public static void main(String[] arguments) throws Exception {
        BlockingQueue<KeeperState> states = new LinkedBlockingQueue<>();
        try (ZooKeeper client = new ZooKeeper(arguments[0], SESSION_MS, event -> states.add(event.getState()))) {
            KeeperState state = states.poll(DEADLINE_S, TimeUnit.SECONDS);
            boolean logsIn = System.getProperty("java.security.auth.login.config") != null;
            if (logsIn && state == KeeperState.SyncConnected) {
                state = states.poll(DEADLINE_S, TimeUnit.SECONDS);
            }
            System.out.println(state);
            if (state == KeeperState.AuthFailed) {
                return;
            }
            List<ACL> own = Collections.singletonList(new ACL(ZooDefs.Perms.ALL, new Id("auth", "")));
            report("who", () -> client.whoAmI().stream().filter(who -> !who.getAuthScheme().equals("ip")).toList());
            report("mine", () -> client.create(arguments[1], new byte[0], own, CreateMode.PERSISTENT));
            report("acl", () -> client.getACL(arguments[1], null));
            report("read mine", () -> client.getData(arguments[1], false, null).length);
            report("read theirs", () -> client.getData(arguments[2], false, null).length);
            Id somebody = new Id("sasl", "somebody/else@ELSEWHERE");
            List<ACL> theirs = Collections.singletonList(new ACL(ZooDefs.Perms.ALL, somebody));
            report("given", () -> client.create(arguments[1] + "-given", new byte[0], theirs, CreateMode.PERSISTENT));
            report("read given", () -> client.getData(arguments[1] + "-given", false, null).length);
        }
    }

    private static void report(String what, Request request) throws InterruptedException {
        Object result;
        try {
            result = request.run();
        } catch (KeeperException error) {
            result = error.code();
        }
        System.out.println(what + ": " + String.valueOf(result).strip().replaceAll("\\s+", " "));
    }
}
