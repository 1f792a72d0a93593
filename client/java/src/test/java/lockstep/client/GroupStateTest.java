package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.HashMap;
import java.util.List;
import java.util.Objects;
import java.util.Random;
import java.util.TreeMap;
import org.junit.jupiter.api.Test;

class GroupStateTest {
    private final GroupState state = new GroupState("/g");

    @Test
    void viewsMatchASortedCopyWheneverTheyAreRead() {
        var random = new Random(1);
        var model = new TreeMap<String, Member>();
        var unread = new HashMap<GroupView, List<Member>>();
        for (int i = 1; i <= 3000; i++) {
            String name = "m" + random.nextInt(40);
            long token = random.nextInt(3);
            Member old = token == 0 ? model.remove(name) : model.put(name, member(name, token));
            set(name, token);
            GroupView view = state.takeReport();
            if (i > 1 && Objects.equals(old, model.get(name))) {
                assertNull(view);
                continue;
            }
            assertEquals(model.size(), view.size());
            assertEquals(old != null && token == 0 ? List.of(old) : List.of(), view.left());
            assertNull(view.membersIfBuilt());
            unread.put(view, List.copyOf(model.values()));
            if (random.nextInt(100) == 0) {
                assertEquals(unread.get(view), view.members());
            }
        }
        unread.forEach((view, expected) -> assertEquals(expected, view.members()));
    }

    @Test
    void gapIsReportedAsADifference() {
        List.of("kept", "rejoined", "gone", ".gate", "a/b").forEach(name -> set(name, 1));
        assertEquals(3, state.takeReport().joined().size());
        state.apply(WatchEvent.status(WatchEvent.Kind.RESET, "/g", ""));
        set("kept", 1);
        set("rejoined", 2);
        set("\uD83D\uDE00", 3);
        set("\uFF21", 4);
        GroupView view = state.takeReport();
        assertEquals(List.of(member("\uFF21", 4), member("\uD83D\uDE00", 3)), view.joined()); // in code point order
        assertEquals(List.of(member("rejoined", 2)), view.updated());
        assertEquals(List.of(member("gone", 1)), view.left());
    }

    private void set(String name, long token) {
        state.apply(new WatchEvent(WatchEvent.Kind.VALUE_SET, "/g/" + name, token, new LockValue(new byte[] {1}, 1, token), ""));
    }

    private static Member member(String name, long token) {
        return new Member(name, new byte[] {1}, token);
    }
}
