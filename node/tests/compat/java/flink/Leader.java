package raftkeeper.compat;

import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.HighAvailabilityOptions;
import org.apache.flink.runtime.leaderelection.LeaderElectionDriver;
import org.apache.flink.runtime.leaderelection.LeaderInformation;
import org.apache.flink.runtime.leaderelection.LeaderInformationRegister;
import org.apache.flink.runtime.leaderelection.ZooKeeperLeaderElectionDriverFactory;
import org.apache.flink.runtime.util.ZooKeeperUtils;

/**
 * Runs Flink's leader election with two candidates: the second must lead after the first closes. Like a JobManager, it
 * exits on any fatal error.
 */
public final class Leader {
    private static final long DEADLINE_S = 60;
    private static final int FATAL = 239;

    private Leader() {}

    public static void main(String[] arguments) throws Exception {
        Configuration settings = new Configuration();
        settings.set(HighAvailabilityOptions.HA_ZOOKEEPER_QUORUM, arguments[0]);
        try (var first = ZooKeeperUtils.startCuratorFramework(settings, Leader::die);
                var second = ZooKeeperUtils.startCuratorFramework(settings, Leader::die)) {
            Candidate one = new Candidate();
            Candidate two = new Candidate();
            var driver = new ZooKeeperLeaderElectionDriverFactory(first.asCuratorFramework()).create(one);
            one.awaitLeadership();
            var next = new ZooKeeperLeaderElectionDriverFactory(second.asCuratorFramework()).create(two);
            driver.close();
            two.awaitLeadership();
            System.out.println("the second leads");
            next.close();
        }
    }

    private static void die(Throwable error) {
        System.out.println("fatal to a JobManager: " + error);
        Runtime.getRuntime().halt(FATAL);
    }

    private static final class Candidate implements LeaderElectionDriver.Listener {
        private final CountDownLatch leads = new CountDownLatch(1);

        void awaitLeadership() throws InterruptedException {
            if (!leads.await(DEADLINE_S, TimeUnit.SECONDS)) {
                throw new AssertionError("waited " + DEADLINE_S + " s for leadership");
            }
        }

        @Override
        public void onGrantLeadership(UUID session) {
            leads.countDown();
        }

        @Override
        public void onRevokeLeadership() {}

        @Override
        public void onLeaderInformationChange(String component, LeaderInformation information) {}

        @Override
        public void onLeaderInformationChange(LeaderInformationRegister register) {}

        @Override
        public void onError(Throwable error) {
            die(error);
        }
    }
}
