package raftkeeper.compat;

import java.util.LinkedHashMap;
import java.util.Map;
import org.apache.curator.framework.CuratorFramework;

/**
 * Runs every check, or the one named by the second argument, against the given server. Prints one line per check, and
 * exits with 0 only if all pass.
 */
public final class Recipes {
    private static final Map<String, Check> CHECKS = new LinkedHashMap<>();

    static {
        CHECKS.put("client-knows-every-member", Members::clientKnowsEveryMember);
        CHECKS.put("mutex-excludes", Locks::mutexExcludes);
        CHECKS.put("mutex-is-exclusive-and-reentrant", Locks::mutexIsExclusiveAndReentrant);
        CHECKS.put("closing-a-session-frees-its-lock", Locks::closingASessionFreesItsLock);
        CHECKS.put("readers-share-and-writers-do-not", Locks::readersShareAndWritersDoNot);
        CHECKS.put("semaphore-limits-leases", Locks::semaphoreLimitsLeases);
        CHECKS.put("leader-latch-fails-over", Leaders::leaderLatchFailsOver);
        CHECKS.put(
                "ephemeral-sequential-keeps-order-and-goes-with-its-session",
                Znodes::ephemeralSequentialKeepsOrderAndGoesWithItsSession);
        CHECKS.put("persistent-node-is-recreated", Znodes::persistentNodeIsRecreated);
        CHECKS.put("transaction-applies-all-operations", Znodes::transactionAppliesAllOperations);
        CHECKS.put("failed-transaction-leaves-nothing", Znodes::failedTransactionLeavesNothing);
        CHECKS.put("guaranteed-delete-and-parents", Znodes::guaranteedDeleteAndParents);
        CHECKS.put("atomic-long-counts-every-increment", Znodes::atomicLongCountsEveryIncrement);
        CHECKS.put("curator-cache-follows-a-branch", Caches::curatorCacheFollowsABranch);
        CHECKS.put("node-cache-follows-one-znode", Caches::nodeCacheFollowsOneZnode);
        CHECKS.put("path-children-cache-follows-children", Caches::pathChildrenCacheFollowsChildren);
        CHECKS.put("tree-cache-follows-all-levels", Caches::treeCacheFollowsAllLevels);
        CHECKS.put("recipes-survive-a-restart", Restart::recipesSurviveARestart);
        CHECKS.put("lock-and-watch-survive-a-restart", Restart::lockAndWatchSurviveARestart);
    }

    private Recipes() {}

    public static void main(String[] arguments) throws Exception {
        String address = arguments[0];
        if (arguments.length > 1) {
            CHECKS.keySet().removeIf(name -> !name.equals(arguments[1]));
        }
        int failed = 0;
        for (Map.Entry<String, Check> check : CHECKS.entrySet()) {
            failed += run(address, check.getKey(), check.getValue()) ? 0 : 1;
        }
        System.out.printf("%d passed, %d failed%n", CHECKS.size() - failed, failed);
        System.exit(failed == 0 ? 0 : 1);
    }

    /** Runs a check with two new sessions and its own subtree. */
    private static boolean run(String address, String name, Check check) throws Exception {
        try (CuratorFramework first = Clients.open(address);
                CuratorFramework second = Clients.open(address)) {
            String root = "/curator/" + name;
            first.create().creatingParentsIfNeeded().forPath(root);
            check.run(first, second, root);
            Clients.expectNothingUnhandled();
            System.out.println("ok " + name);
            return true;
        } catch (Exception | AssertionError failure) {
            System.out.println("FAILED " + name + ": " + failure);
            return false;
        }
    }
}
