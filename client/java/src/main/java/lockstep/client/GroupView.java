package lockstep.client;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;

/** An immutable snapshot of a {@link Group}, and its difference from the previous view. Its lists are sorted by name. */
public final class GroupView {
    /** A list of changes, newest first, which views share. The member is null if it has left. */
    record Change(String name, Member member, Change previous) {}

    private final List<Member> base;
    private final Change changesSinceBase;
    private final int size;
    private final List<Member> joined;
    private final List<Member> updated;
    private final List<Member> left;
    private volatile List<Member> members;

    GroupView(List<Member> base, Change changesSinceBase, int size, List<Member> joined, List<Member> updated, List<Member> left) {
        this.base = base;
        this.changesSinceBase = changesSinceBase;
        this.size = size;
        this.joined = sort(joined);
        this.updated = sort(updated);
        this.left = sort(left);
    }

    /** Returns all members. The first call builds the list, so a listener that only needs the changes should not call it. */
    public List<Member> members() {
        if (members == null) { // threads that race build equal lists
            members = applyChanges();
        }
        return members;
    }

    /** Returns the number of members. */
    public int size() {
        return size;
    }

    /** Returns the members that are new. In the first view, that is all of them. */
    public List<Member> joined() {
        return joined;
    }

    /** Returns the members that have new data or a new token. */
    public List<Member> updated() {
        return updated;
    }

    /** Returns the members that are gone, with their last known data. */
    public List<Member> left() {
        return left;
    }

    @Override
    public String toString() {
        return "GroupView[" + size + " members, joined " + joined + ", updated " + updated + ", left " + left + "]";
    }

    /** Returns null unless {@link #members} has been called. */
    List<Member> membersIfBuilt() {
        return members;
    }

    private List<Member> applyChanges() {
        var changedNames = new HashSet<String>();
        var all = new ArrayList<Member>(size);
        for (Change change = changesSinceBase; change != null; change = change.previous()) {
            if (changedNames.add(change.name()) && change.member() != null) {
                all.add(change.member());
            }
        }
        base.stream().filter(member -> !changedNames.contains(member.name())).forEach(all::add);
        return sort(all); // this takes linear time if the base is sorted and few members have changed
    }

    private static List<Member> sort(List<Member> members) {
        return members.size() < 2 ? List.copyOf(members) : members.stream().sorted(Member.NAME_ORDER).toList();
    }
}
