package org.apache.curator.test;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;
import org.apache.zookeeper.ZooKeeper;

/** Shadows Curator's class of the same name, so that its own tests run against RaftKeeper. */
public final class TestingCluster implements Closeable {
    private final List<TestingZooKeeperServer> servers;

    public TestingCluster(int count) {
        this(makeSpecs(count, true));
    }

    public TestingCluster(Map<InstanceSpec, Collection<InstanceSpec>> specs) {
        this(specs.keySet());
    }

    public TestingCluster(Collection<InstanceSpec> specs) {
        List<InstanceSpec> members = new ArrayList<>(specs);
        members.sort(Comparator.comparingInt(InstanceSpec::getServerId));
        servers = members.stream().map(one -> new TestingZooKeeperServer(one, members)).collect(Collectors.toList());
    }

    public static Map<InstanceSpec, Collection<InstanceSpec>> makeSpecs(int count, boolean fromOne) {
        if (fromOne) {
            InstanceSpec.reset();
        }
        Map<InstanceSpec, Collection<InstanceSpec>> specs = new LinkedHashMap<>();
        for (int made = 0; made < count; made++) {
            specs.put(new InstanceSpec(null, freePort(), freePort(), 0, true, -1), List.of());
        }
        return specs;
    }

    /**
     * Picks a port below the ephemeral range, so that no outgoing connection takes it before the member binds.
     */
    private static int freePort() {
        while (true) {
            int port = ThreadLocalRandom.current().nextInt(10_000, 32_000);
            try {
                new ServerSocket(port).close();
                return port;
            } catch (IOException taken) {
                continue;
            }
        }
    }

    /**
     * Starts all members first: bootstrapping needs every member, but one Curator test starts only three of five.
     */
    public List<TestingZooKeeperServer> getServers() throws Exception {
        start();
        return servers;
    }

    public Collection<InstanceSpec> getInstances() {
        return servers.stream().map(TestingZooKeeperServer::getInstanceSpec).collect(Collectors.toList());
    }

    public String getConnectString() {
        return getInstances().stream()
                .map(one -> TestingZooKeeperServer.HOST + ":" + one.getPort())
                .collect(Collectors.joining(","));
    }

    public InstanceSpec findConnectionInstance(ZooKeeper client) throws Exception {
        var method = ZooKeeper.class.getDeclaredMethod("testableRemoteSocketAddress");
        method.setAccessible(true);
        int port = ((InetSocketAddress) method.invoke(client)).getPort();
        return getInstances().stream().filter(one -> one.getPort() == port).findFirst().orElse(null);
    }

    /** Starts the members, and waits until founders accept clients and joiners accept peer connections. */
    public void start() throws Exception {
        for (TestingZooKeeperServer server : servers) {
            server.start();
        }
        for (TestingZooKeeperServer server : servers) {
            server.awaitListener();
        }
    }

    @Override
    public void close() throws IOException {
        for (TestingZooKeeperServer server : servers) {
            server.close();
        }
    }
}
