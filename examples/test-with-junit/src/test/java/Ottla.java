import java.io.IOException;
import java.nio.file.Path;

/** Runs `ottla serve` on a free port, and restarts it on the same one. */
final class Ottla implements AutoCloseable {
    private final Path data;
    private Process process;
    String bootstrap = "127.0.0.1:0";

    Ottla(Path data) throws IOException {
        this.data = data;
        start();
    }

    void start() throws IOException {
        process = new ProcessBuilder("ottla", "serve", "--data-dir", data.toString(), "--listen", bootstrap)
                .redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
        String prefix = "listening on ";
        bootstrap = process.inputReader().lines()
                .filter(line -> line.startsWith(prefix))
                .findFirst().orElseThrow()
                .substring(prefix.length());
    }

    /** Kills the process with SIGKILL. */
    void crash() {
        process.destroyForcibly().onExit().join();
    }

    @Override
    public void close() {
        process.destroy();
        process.onExit().join();
    }
}
