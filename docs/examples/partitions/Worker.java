// Splits 16 partitions among the live workers. Usage: java -cp 'lib/*' Worker.java NAME TTL_SECONDS

import lockstep.client.Grant;
import lockstep.client.GroupView;
import lockstep.client.LockstepClient;
import lockstep.client.Member;
import lockstep.client.Membership;
import lockstep.client.Subscription;

static final int PARTITION_COUNT = 16;

final Map<Integer, Future<?>> running = new HashMap<>();

void main(String[] args) {
    Thread mainThread = Thread.currentThread();
    var stopped = new CompletableFuture<Void>();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> { // runs on SIGTERM
        mainThread.interrupt();
        stopped.join();
    }));
    var views = new LinkedBlockingQueue<GroupView>();
    try (LockstepClient client = LockstepClient.builder().ttl(Duration.ofSeconds(Long.parseLong(args[1]))).build();
         Membership me = client.group("/app/workers").join(args[0], "ready");
         Subscription watch = client.group("/app/workers").watch(views::add);
         ExecutorService tasks = Executors.newVirtualThreadPerTaskExecutor()) {
        try {
            while (true) {
                GroupView view = views.poll(1, TimeUnit.SECONDS);
                me.check();
                watch.check();
                if (view != null) {
                    applyAssignment(client, tasks, view.members(), args[0]);
                }
            }
        } finally {
            tasks.shutdownNow(); // Closing the executor then waits for the tasks to release their locks.
        }
    } catch (InterruptedException _) {
        // The JVM is shutting down.
    } finally {
        stopped.complete(null);
    }
}

void applyAssignment(LockstepClient client, ExecutorService tasks, List<Member> members, String name) {
    for (int partition = 0; partition < PARTITION_COUNT; partition++) {
        boolean isAssigned = !members.isEmpty() && members.get(partition % members.size()).name().equals(name);
        if (isAssigned) {
            running.computeIfAbsent(partition, p -> tasks.submit(() -> runPartition(client, p)));
        } else if (running.containsKey(partition)) {
            running.remove(partition).cancel(/* mayInterruptIfRunning= */ true);
        }
    }
}

Void runPartition(LockstepClient client, int partition) throws InterruptedException {
    while (true) {
        try (Grant grant = client.acquire("/app/partitions/" + partition)) {
            processPartition(partition, grant);
        } catch (RuntimeException error) {
            System.err.println("retrying partition " + partition + ": " + error);
            Thread.sleep(1000);
        }
    }
}

void processPartition(int partition, Grant grant) throws InterruptedException {
    IO.println("started partition " + partition + " with token " + grant.token());
    try {
        while (true) {
            grant.check();
            Thread.sleep(1000); // Do one step here, and fence its writes with grant.token() and grant.floor().
        }
    } finally {
        IO.println("stopped partition " + partition);
    }
}
