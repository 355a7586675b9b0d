"""The error for a redrive or resend that would have to guess."""

from barnabas.client.errors import ClientError


class ChoiceNeededError(ClientError):
    """Going on could harm data, unless the user makes a choice.

    Attributes:
        reason: what is in doubt, without the advice for the command line.
        option: the name of the option that settles it, such as "partitioner" or "maybe_sent".
    """

    def __init__(self, reason: str, option: str, advice: str) -> None:
        super().__init__(f"{reason}; {advice}")
        self.reason, self.option = reason, option
