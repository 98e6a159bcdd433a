package suites;

import java.io.PrintStream;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestDescriptor;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Run CLASS[#METHOD] [EXCLUDED_METHOD...]: runs the tests of one class, and prints a line for each.
 * A line begins with passed, failed, retried (it failed, and runs again), excluded, skipped (by the test's authors),
 * or unrelated (passed without a server).
 */
public final class Run implements TestExecutionListener {
    private static final boolean IS_CONTROL = "control".equals(System.getProperty("suites.mode"));
    /** The rerunFailingTestsCount of Curator's own build. */
    private static final int CURATOR_RETRIES = 2;

    private final PrintStream out = System.out;
    private final String className;
    private final List<String> excluded;
    private final List<String> unused;
    private final List<DiscoverySelector> toRetry = new ArrayList<>();
    private int retriesLeft;
    private int passed;
    private int startedBefore;
    private boolean wasRunning;

    private Run(String className, List<String> excluded) {
        this.className = className;
        this.excluded = excluded;
        this.unused = new ArrayList<>(excluded);
        this.retriesLeft = className.startsWith("org.apache.curator.") ? CURATOR_RETRIES : 0;
    }

    public static void main(String[] arguments) {
        String[] selection = arguments[0].split("#");
        Run run = new Run(selection[0], Arrays.asList(arguments).subList(1, arguments.length));
        System.setOut(System.err);
        try {
            run.execute(selection.length > 1 ? selection[1] : ".*");
        } catch (RuntimeException | LinkageError error) {
            error.printStackTrace();
            run.report("failed", "", ": " + error);
        }
        // Tests leave threads behind. The servers end with the PID namespace.
        Runtime.getRuntime().halt(0);
    }

    private void execute(String selected) {
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(method(test).map(name -> {
            if (excluded.contains(name)) {
                unused.remove(name);
                report("excluded", "#" + name, "");
                return false;
            }
            return name.matches(selected);
        }).orElse(true));
        launch(List.of(DiscoverySelectors.selectClass(className)), filter);
        while (!toRetry.isEmpty()) {
            List<DiscoverySelector> tests = List.copyOf(toRetry);
            toRetry.clear();
            retriesLeft--;
            launch(tests, filter);
        }
        unused.forEach(name -> report("failed", "#" + name, ": is excluded, but does not exist"));
        if (passed == 0) {
            report("failed", "", IS_CONTROL ? ": no test passed" : ": no test passed with a server of ours");
        }
    }

    private void launch(List<DiscoverySelector> tests, PostDiscoveryFilter filter) {
        LauncherFactory.create().execute(
            LauncherDiscoveryRequestBuilder.request()
                .selectors(tests)
                .filters(filter)
                .configurationParameter("junit.jupiter.execution.timeout.default", "120 s")
                .configurationParameter("junit.jupiter.execution.timeout.thread.mode.default", "SEPARATE_THREAD")
                .build(),
            this);
    }

    private static Optional<String> method(TestDescriptor test) {
        return test.getSource().filter(MethodSource.class::isInstance).map(source -> ((MethodSource) source).getMethodName());
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        System.err.println(Instant.now() + " starting " + name(test));
        startedBefore = Server.started();
        wasRunning = Server.isAnyRunning();
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        report("skipped", name(test), ": " + reason);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        // One case of a parameterized test, such as testObserver[1], cannot be filtered out before it runs.
        if (unused.remove(name(test).substring(1))) {
            report("excluded", name(test), "");
        } else if (result.getStatus() != TestExecutionResult.Status.SUCCESSFUL) {
            result.getThrowable().ifPresent(Throwable::printStackTrace);
            boolean isFailure = result.getStatus() == TestExecutionResult.Status.FAILED;
            String outcome = isFailure ? "failed" : "skipped";
            if (isFailure && test.isTest() && retriesLeft > 0) {
                toRetry.add(DiscoverySelectors.selectUniqueId(test.getUniqueId()));
                outcome = "retried";
            }
            report(outcome, name(test), ": " + result.getThrowable().map(Run::describe).orElse(""));
        } else if (test.isTest()) {
            boolean hadServer = IS_CONTROL || wasRunning || Server.started() > startedBefore;
            passed += hadServer ? 1 : 0;
            report(hadServer ? "passed" : "unrelated", name(test), "");
        }
    }

    private static String name(TestIdentifier test) {
        return "#" + test.getLegacyReportingName().replaceAll("\\(.*\\)", "");
    }

    /** The first line of an error, and where in a test it came from. */
    private static String describe(Throwable error) {
        return error.toString().lines().findFirst().orElse("") + Arrays.stream(error.getStackTrace())
            .filter(frame -> frame.getClassName().matches("org\\.apache\\..*Test.*"))
            .map(frame -> " (" + frame.getFileName() + ":" + frame.getLineNumber() + ")")
            .findFirst()
            .orElse("");
    }

    private void report(String outcome, String test, String detail) {
        out.println(outcome + " " + className + test + detail);
    }
}
