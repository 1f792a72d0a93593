package lockstep.client;

/** A position in a cluster's log. */
record Position(long index, long ordinal) implements Comparable<Position> {
    static final Position START = new Position(0, 0);

    static Position parse(Json message) {
        return new Position(message.number("index"), message.number("ordinal"));
    }

    boolean isAfter(Position other) {
        return compareTo(other) > 0;
    }

    Position max(Position other) {
        return isAfter(other) ? this : other;
    }

    Json toJson() {
        return Json.of("index", index).put("ordinal", ordinal);
    }

    @Override
    public int compareTo(Position other) {
        return index != other.index ? Long.compare(index, other.index) : Long.compare(ordinal, other.ordinal);
    }
}
