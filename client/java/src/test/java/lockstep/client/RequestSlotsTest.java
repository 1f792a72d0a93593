package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class RequestSlotsTest {
    @Test
    void slotsGoToTheOldestWaiterThatIsStillWaiting() {
        var slots = new RequestSlots(1, Runnable::run);
        var requests = Stream.generate(slots::acquire).limit(4).toList();
        slots.release(requests.get(1));
        assertEquals(List.of(true, false, false, false), requests.stream().map(Future::isDone).toList());
        slots.release(requests.get(0));
        assertEquals(List.of(true, false, true, false), requests.stream().map(Future::isDone).toList());
        slots.release(requests.get(3));
        slots.release(requests.get(2));
        assertTrue(slots.acquire().isDone());
        assertFalse(slots.acquire().isDone());
    }
}
