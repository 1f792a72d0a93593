package lockstep.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Turns a group's watch events into views, in amortized constant time per event. */
final class GroupState implements Follower.State<GroupView> {
    private final String group;
    /** The members of the last view. */
    private final Map<String, Member> reported = new LinkedHashMap<>();
    /** What has changed since the last view. A null member has left. */
    private Map<String, Member> pending = new HashMap<>();
    private GroupView lastView;
    private List<Member> base = List.of();
    private GroupView.Change changesSinceBase;
    private int changeCount;

    GroupState(String group) {
        this.group = group;
    }

    @Override
    public void apply(WatchEvent event) {
        switch (event.kind()) {
            case RESET -> {
                pending = new HashMap<>();
                reported.keySet().forEach(name -> pending.put(name, null));
            }
            case LISTED, VALUE_SET, VALUE_CLEARED -> {
                String name = Member.findName(group, event.path());
                if (name != null) {
                    pending.put(name, event.value().toMember(name));
                }
            }
            default -> { }
        }
    }

    @Override
    public GroupView takeReport() {
        if (pending.isEmpty() && lastView != null) {
            return null;
        }
        if (lastView != null && lastView.membersIfBuilt() != null) {
            rebase(lastView.membersIfBuilt());
        }
        var joined = new ArrayList<Member>();
        var updated = new ArrayList<Member>();
        var left = new ArrayList<Member>();
        pending.forEach((name, member) -> {
            Member old = member == null ? reported.remove(name) : reported.put(name, member);
            if (Objects.equals(old, member)) {
                return;
            }
            if (member == null) {
                left.add(old);
            } else {
                (old == null ? joined : updated).add(member);
            }
            changesSinceBase = new GroupView.Change(name, member, changesSinceBase);
            changeCount++;
        });
        pending = new HashMap<>(); // clearing or iterating a map that once held a listing would take linear time
        if (lastView != null && joined.isEmpty() && updated.isEmpty() && left.isEmpty()) {
            return null;
        }
        if (changeCount > base.size()) {
            rebase(List.copyOf(reported.values()));
        }
        lastView = new GroupView(base, changesSinceBase, reported.size(), joined, updated, left);
        return lastView;
    }

    private void rebase(List<Member> members) {
        base = members;
        changesSinceBase = null;
        changeCount = 0;
    }
}
