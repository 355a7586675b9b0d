"""Words a redrive's or resend's need for a choice in terms of the console's own fields."""

_ADVICE = {
    "partitioner": "Choose it under “Partition keys like”.",
    "partition_header": "Correct or clear “Header with the partition”.",
    "superseded": "To send the letters anyway, check “Also over newer values”.",
    "maybe_sent": "To send the letters anyway, check “Also those maybe sent”.",
}


def choice_text(reason: str, option: str) -> str:
    """Return the message for a ChoiceNeededError. The form's field has the name of its `option`."""
    return f"A choice is needed: {reason}. {_ADVICE[option]}"
