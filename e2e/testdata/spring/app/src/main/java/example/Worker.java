package example;

import lockstep.client.LockstepException;
import org.springframework.context.SmartLifecycle;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;

/** Updates one account in a loop, alternating between the native API and the LockRegistry. */
@Component
class Worker implements SmartLifecycle {
    private final Deposits deposits;
    private final Withdrawals withdrawals;
    private volatile boolean isRunning;
    private volatile String operation;
    private Thread thread;

    Worker(Deposits deposits, Withdrawals withdrawals, JdbcTemplate jdbc) {
        this.deposits = deposits;
        this.withdrawals = withdrawals;
        // The exception from unlock() replaces the database's, so report the SQLSTATE here.
        var translator = jdbc.getExceptionTranslator();
        jdbc.setExceptionTranslator((task, sql, error) -> {
            System.out.println("rejected " + operation + " " + error.getSQLState());
            return translator.translate(task, sql, error);
        });
    }

    @Override
    public void start() {
        isRunning = true;
        thread = new Thread(this::updateUntilStopped);
        thread.start();
    }

    @Override
    public void stop() {
        isRunning = false;
        System.out.println("stopping");
        try {
            thread.join();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    @Override
    public boolean isRunning() {
        return isRunning;
    }

    private void updateUntilStopped() {
        for (boolean isDeposit = true; isRunning; isDeposit = !isDeposit) {
            operation = isDeposit ? "deposit" : "withdrawal";
            try {
                if (isDeposit) {
                    deposits.deposit(42, 1000);
                } else {
                    withdrawals.withdraw(42, 1);
                }
                System.out.println("committed " + operation);
            } catch (LockstepException | DataAccessException | InterruptedException error) {
                System.out.println("failed " + operation + ": " + error);
            }
        }
    }
}
