/* A producer and a group consumer on librdkafka. Prints throughput and end-to-end latency as JSON.
 *
 *   rdkafka BOOTSTRAP TOPIC PARTITIONS RECORDS_FILE SECONDS RATE [PRODUCER_SETTING VALUE]
 *
 * Each line of the file has a key, a value and a trace id, separated by tabs. RATE 0 produces as fast as
 * possible. Otherwise the trace header carries the time at which the record was scheduled.
 * The library's stable interface is declared here because confluent-kafka's wheel has no header.
 */
#define _GNU_SOURCE
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

typedef struct { int err; /* further fields are not used */ } Message;
enum { PRODUCER, CONSUMER };
enum { V_END = 0, V_TOPIC = 1, V_PARTITION = 3, V_VALUE = 4, V_KEY = 5, V_HEADER = 9, ANY_PARTITION = -1 };
void *rd_kafka_conf_new(void);
int rd_kafka_conf_set(void *, const char *, const char *, char *, size_t);
void *rd_kafka_new(int, void *, char *, size_t);
int rd_kafka_producev(void *, ...);
const char *rd_kafka_err2str(int);
void *rd_kafka_topic_partition_list_new(int);
void *rd_kafka_topic_partition_list_add(void *, const char *, int32_t);
int rd_kafka_subscribe(void *, const void *);
Message *rd_kafka_consumer_poll(void *, int);
int rd_kafka_consumer_close(void *);
int rd_kafka_message_headers(const Message *, void **);
int rd_kafka_header_get_last(const void *, const char *, const void **, size_t *);
void rd_kafka_message_destroy(Message *);

#define RECORDS_MAX 100000
#define LAG_MAX 50000 /* below queued.min.messages, at which the consumer stops fetching for a second */

static struct { char *key, *value, *trace; } records[RECORDS_MAX];
static size_t record_count;
static void *producer, *consumer;
static const char *topic;
static double rate;
static uint64_t start, duration, deadline;
static _Atomic uint64_t received, total = UINT64_MAX;

static uint64_t now_ns(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void die(const char *why) {
    fprintf(stderr, "%s\n", why);
    _Exit(1);
}

static void check(int error) {
    if (error) die(rd_kafka_err2str(error));
}

static void *client(int kind, const char *bootstrap, char **settings) {
    char why[512];
    void *conf = rd_kafka_conf_new();
    if (rd_kafka_conf_set(conf, "bootstrap.servers", bootstrap, why, sizeof why)) die(why);
    for (; *settings; settings += 2)
        if (rd_kafka_conf_set(conf, settings[0], settings[1], why, sizeof why)) die(why);
    void *made = rd_kafka_new(kind, conf, why, sizeof why);
    if (!made) die(why);
    return made;
}

static void send_record(int partition, size_t i, const char *trace) {
    check(rd_kafka_producev(producer, V_TOPIC, topic, V_PARTITION, partition,
                            V_KEY, records[i].key, strlen(records[i].key),
                            V_VALUE, records[i].value, strlen(records[i].value),
                            V_HEADER, "trace", trace ? trace : records[i].trace, (ssize_t)-1,
                            V_HEADER, "type", "order", (ssize_t)-1, V_END));
}

static void *produce(void *unused) {
    uint64_t sent = 0;
    for (uint64_t due; (due = rate ? start + (uint64_t)(sent * 1e9 / rate) : now_ns()) < start + duration; sent++) {
        char stamp[17];
        if (rate) {
            snprintf(stamp, sizeof stamp, "%016" PRIx64, due);
            clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){due / 1000000000, due % 1000000000}, NULL);
        }
        while (sent >= received + LAG_MAX) usleep(200);
        send_record(ANY_PARTITION, sent % record_count, rate ? stamp : NULL);
    }
    total = sent;
    return unused;
}

/* Returns whether a record arrived, and stores its latency if asked to. */
static int consume(int *latency_us) {
    if (now_ns() > deadline) die("records did not arrive");
    Message *message = rd_kafka_consumer_poll(consumer, 10);
    if (!message) return 0;
    check(message->err);
    if (latency_us) {
        void *headers;
        const void *stamp; /* the library terminates header values */
        size_t size;
        check(rd_kafka_message_headers(message, &headers));
        check(rd_kafka_header_get_last(headers, "trace", &stamp, &size));
        *latency_us = (int)((now_ns() - strtoull(stamp, NULL, 16)) / 1000);
    }
    rd_kafka_message_destroy(message);
    return 1;
}

static int ascending(const void *a, const void *b) { return *(const int *)a - *(const int *)b; }

int main(int argc, char **argv) {
    if (argc < 7 || argc % 2 == 0) die("wrong number of arguments");
    topic = argv[2];
    int partitions = atoi(argv[3]);
    FILE *file = fopen(argv[4], "r");
    while (file && record_count < RECORDS_MAX &&
           fscanf(file, "%ms %m[^\t] %ms", &records[record_count].key, &records[record_count].value,
                  &records[record_count].trace) == 3)
        record_count++;
    if (!record_count) die("cannot read the records");
    duration = (uint64_t)(atof(argv[5]) * 1e9);
    deadline = now_ns() + duration + 30000000000u;
    rate = atof(argv[6]);
    int *latencies = calloc((size_t)(rate * duration / 1e9) + 2, sizeof *latencies);

    /* The clock starts once a record has come through every partition. */
    producer = client(PRODUCER, argv[1], argv + 7);
    for (int i = 0; i < partitions; i++) send_record(i, 0, NULL);
    consumer = client(CONSUMER, argv[1], (char *[]){"group.id", argv[2], "auto.offset.reset", "earliest", NULL});
    void *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, topic, ANY_PARTITION);
    check(rd_kafka_subscribe(consumer, topics));
    for (int seen = 0; seen < partitions;) seen += consume(NULL);

    pthread_t thread;
    start = now_ns();
    pthread_create(&thread, NULL, produce, NULL);
    while (received < total) received += consume(rate ? &latencies[received] : NULL);
    printf("{\"records\": %" PRIu64 ", \"records_per_s\": %.1f", total, total * 1e9 / (now_ns() - start));
    if (rate) {
        qsort(latencies, total, sizeof *latencies, ascending);
        printf(", \"p50_us\": %d, \"p99_us\": %d", latencies[total / 2], latencies[total * 99 / 100]);
    }
    puts("}");
    fflush(stdout);
    check(rd_kafka_consumer_close(consumer));
    _Exit(0);
}
