package lockstep.client;

import java.util.HashSet;
import java.util.Set;

/** The holders of one lock, as reported by a watch that lists holders. */
final class HolderTokens {
    final Set<Long> tokens = new HashSet<>();
    /** False while a listing is incomplete. */
    boolean isListed;

    void apply(WatchEvent event) {
        switch (event.kind()) {
            case RESET -> {
                tokens.clear();
                isListed = false;
            }
            case CURRENT -> isListed = true;
            case GRANTED -> tokens.add(event.token());
            case GRANT_ENDED -> tokens.remove(event.token());
            default -> { }
        }
    }
}
