"""Python references for the extension's encoders of Fetch and Produce responses."""

from barnabas.fetch.response import response_topics
from barnabas.protocol import messages


def encode_fetch_response(version, header, session_id, partitions, results):
    """Return the encoded parts of a response, or None if a result needs a tagged field."""
    if any(result.diverging_epoch is not None or result.leader_id >= 0 for result in results):
        return None
    topics = response_topics(version, partitions, results, ())
    return messages.FetchResponse(session_id=session_id, responses=topics).encode_parts(version, header)


def encode_produce_response(version, header, topics, results):
    """Return an encoded response, or None if a result has an error message, record errors or a leader."""
    if any(one.error_message is not None or one.record_errors or one.leader_id >= 0 for one in results):
        return None
    message, remaining = messages.ProduceResponse(), iter(results)
    for topic in topics:
        entry = messages.ProduceResponseTopicProduceResponse(name=topic.name, topic_id=topic.topic_id)
        entry.partition_responses = [
            messages.ProduceResponsePartitionProduceResponse(
                index=data.index,
                error_code=result.error_code,
                base_offset=result.base_offset,
                log_append_time_ms=result.log_append_time_ms,
                log_start_offset=result.log_start_offset,
            )
            for data, result in zip(topic.partition_data, remaining, strict=False)
        ]
        message.responses.append(entry)
    return header + message.encode(version)
