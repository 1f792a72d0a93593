package lockstep.client;

/** The configuration or certificates are invalid, or belong to a different cluster. */
public final class ConfigException extends LockstepException {
    public ConfigException(String message) {
        super(message, "");
    }
}
