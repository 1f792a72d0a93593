package lockstep.client;

import java.util.List;

/** Another cluster owns the path. {@link Route} follows the redirect, so applications never see this error. */
final class MovedException extends UnavailableException {
    final List<String> addresses;

    MovedException(String message, List<String> addresses) {
        super(message, "moved");
        this.addresses = addresses;
    }
}
