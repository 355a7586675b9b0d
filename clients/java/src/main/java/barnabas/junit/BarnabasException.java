package barnabas.junit;

/** A call to a test broker failed. */
public final class BarnabasException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  private final String type;

  BarnabasException(String type, String message, Throwable cause) {
    super(message, cause);
    this.type = type;
  }

  /**
   * Returns the kind of failure, such as TimeoutError, ClientError, StartupError or ValueError. It
   * is ServerError if {@code barnabas} is not running.
   */
  public String type() {
    return type;
  }
}
