package lockstep.client;

/** The configuration or certificates are invalid, or belong to a different cluster. */
public final class ConfigException extends LockstepException {
    ConfigException(String message) {
        super(message, "");
    }

    /** Reports an error that a retry cannot fix, such as a method that is missing from an old library. */
    static ConfigException unexpected(Throwable cause) {
        return new ConfigException("unexpected error; check the versions of the client's dependencies: " + cause);
    }
}
