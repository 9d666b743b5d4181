package raftkeeper.compat;

import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/** Assertions for the checks. */
final class Expect {
    /** Events normally arrive within milliseconds, even on a busy machine. */
    static final long DEADLINE_S = 20;

    private static final long POLL_MS = 20;

    private Expect() {}

    static void that(boolean holds, String claim) {
        if (!holds) {
            throw new AssertionError(claim);
        }
    }

    static void equal(Object expected, Object found, String what) {
        that(expected.equals(found), what + ": " + found + " instead of " + expected);
    }

    static void becomes(Callable<Boolean> condition, String claim) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(DEADLINE_S);
        while (!condition.call()) {
            that(System.nanoTime() < end, claim + " (waited " + DEADLINE_S + " s)");
            Thread.sleep(POLL_MS);
        }
    }

    /** Runs {@code action} and returns the exception that it must throw. */
    static <E extends Exception> E thrown(Class<E> kind, Callable<?> action) throws Exception {
        try {
            action.call();
        } catch (Exception caught) {
            if (kind.isInstance(caught)) {
                return kind.cast(caught);
            }
            throw caught;
        }
        throw new AssertionError("no " + kind.getSimpleName() + " was thrown");
    }
}
