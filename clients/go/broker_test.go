package barnabastest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// fakeTest records what a test would print.
type fakeTest struct {
	testing.TB
	output   string
	failed   bool
	cleanups []func()
}

func (f *fakeTest) Helper()                      {}
func (f *fakeTest) Failed() bool                 { return f.failed }
func (f *fakeTest) Cleanup(cleanup func())       { f.cleanups = append(f.cleanups, cleanup) }
func (f *fakeTest) Logf(format string, a ...any) { f.output += fmt.Sprintf(format, a...) }
func (f *fakeTest) Fatal(a ...any) {
	f.output, f.failed = f.output+fmt.Sprint(a...), true
	runtime.Goexit()
}

func outputOf(test func(testing.TB)) string {
	fake, done := &fakeTest{}, make(chan struct{})
	go func() {
		defer close(done)
		test(fake)
	}()
	<-done
	for _, cleanup := range fake.cleanups {
		cleanup()
	}
	return fake.output
}

func TestRecordsKeepEveryField(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithTopic("a", 2), WithTopicConfig("a", "retention.ms", -1))
	headers := []Header{{"h", []byte{0xff}}, {"h", nil}}
	record := Record{Key: []byte{}, Headers: headers, Timestamp: time.UnixMilli(5), Partition: 1}
	kafka.ProduceToPartition(t, "a", 1, record)
	equal(t, kafka.Records(t, "a"), Records{record})
	kafka.Produce(t, "b", "é", "", "\xff")
	kafka.ProduceRecord(t, "b", Record{Value: []byte(strings.Repeat("x", 500_000))})
	records := kafka.WaitForRecords(t, "b", 4)
	equal(t, records.Values()[:3], []string{"é", "", "\xff"})
	equal(t, []any{records[1].Key, records[1].Value, len(records[3].Value)}, []any{[]byte(nil), []byte{}, 500_000})
	kafka.Reset(t)
	equal(t, kafka.Records(t, "a"), Records{})
}

func TestParallelTestsGetTheirOwnBrokersFromOneServer(t *testing.T) {
	t.Parallel()
	first := Start(t)
	for i := range 6 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			kafka := Start(t)
			kafka.Produce(t, "a", t.Name())
			if i%2 == 0 {
				kafka.Kill(t)
			} else {
				kafka.Stop(t)
			}
			kafka.Restart(t)
			equal(t, kafka.Records(t, "a").Values(), []string{t.Name()})
			equal(t, kafka.server == first.server, true)
		})
	}
}

func TestAFailingTestGetsTheReportAndLeavesNoBroker(t *testing.T) {
	t.Parallel()
	var address string
	output := outputOf(func(t testing.TB) {
		kafka := Start(t, WithTopic("a", 1), WithWaitTimeout(0), WithConfig("num.io.threads", 1))
		address = kafka.Addrs()[0]
		kafka.WaitUntilConsumed(t, "g")
	})
	contains(t, output, "num.io.threads has no effect", "wait_until_consumed: after 0 s", "a-0: start 0")
	if _, err := net.Dial("tcp", address); err == nil {
		t.Error("the broker still listens")
	}
	equal(t, outputOf(func(t testing.TB) { _ = Start(t).Close() }), "")
}

func TestASharedBrokerRecoversAfterEachTest(t *testing.T) {
	t.Parallel()
	kafka := Start(t)
	contains(t, outputOf(func(t testing.TB) {
		kafka.Use(t)
		kafka.CreateTopic(t, "a", 1)
		kafka.Pause(t)
		t.Fatal("failed")
	}), "paused")
	kafka.DeleteTopic(t, "a")
}

func TestCallReturnsErrorsAndHonoursItsContext(t *testing.T) {
	t.Parallel()
	kafka := Start(t)
	var refused *Error
	equal(t, errors.As(kafka.Call(context.Background(), "records", Params{"topic": 1}, nil), &refused), true)
	equal(t, *refused, Error{"records", "TypeError", "topic must be a string, not int 1"})
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	equal(t, kafka.Call(ctx, "wait_for_records", Params{"topic": "a"}, nil), context.DeadlineExceeded)
}

func TestFaultsAndOutagesOfOneNode(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithBrokers(2), WithTopic("a", 1), WithBrokerConfig(2, "broker.rack", "east"))
	leader := kafka.Leader(t, "a", 0)
	faults := leader.Faults()
	rule := faults.DropRequest(t, "OffsetCommit", Times(1), After(2), ForTopic("a"), ForGroup("g"))
	faults.DropResponse(t, "Produce", ForClientID("c"), Probability(0.5, 7))
	faults.Restart(t, "EndTxn")
	faults.Error(t, "Produce", "NOT_ENOUGH_REPLICAS")
	faults.Delay(t, "Fetch", 1500*time.Millisecond)
	faults.Throttle(t, "Fetch", time.Second)
	faults.DiskFull(t)
	faults.Rebalance(t, "g")
	rule.Remove(t)
	equal(t, rule.Hits(t), 0)
	report := kafka.Report(t)
	equal(t, strings.Count(report, "hit(s)"), 8)
	contains(t, report, "topic=a group=g times=1 after=2: 0 hit(s), ended", "client_id=c probability=0.5 seed=7", "=1.5")
	faults.Clear(t)
	kafka.Faults().AdvanceClock(t, time.Millisecond)
	kafka.WaitForCleanup(t)
	leader.Pause(t)
	leader.Resume(t)
	leader.Kill(t)
	equal(t, kafka.Leader(t, "a", 0).ID, 3-leader.ID)
	leader.Restart(t)
	kafka.WaitUntilInSync(t)
	contains(t, leader.Log(t), "INFO")
}

func TestFaultsForTheApplicationAndItsInput(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithTopic("a", 2))
	faults := kafka.Faults()
	faults.HoldOutput(t, 1500*time.Millisecond, ForTopic("out"))
	faults.RefuseOutput(t, Times(1))
	faults.RefuseAlone(t, "out", "in", 2)
	faults.LateResponse(t, 2500*time.Millisecond, ForTopic("out"))
	faults.TakePartitions(t, ForGroup("other"))
	faults.RebalanceMidBatch(t, "out", 3)
	faults.AddGaps(t, "gaps")
	faults.AddAborted(t, "aborted")
	faults.AddTombstones(t, "tombstones")
	faults.AddPoison(t, "poison")
	faults.AddPartitions(t, "a", 1)
	kafka.Produce(t, "tombstones", "x")
	equal(t, kafka.Records(t, "tombstones").Values(), []string{"", "x"})
	contains(t, kafka.Report(t), "a-2", "hold_output seconds=1.5 topic=out", "count=3")
	contains(t, kafka.Report(t), "input=in", "late_response seconds=2.5 topic=out")
	equal(t, strings.Count(kafka.Report(t), "hit(s)"), 11)
	consume := strings.Fields("consume tombstones --group g --from-beginning --exit-at-end -b " + kafka.Addrs()[0])
	equal(t, exec.Command("barnabas", consume...).Run(), nil)
	equal(t, kafka.CommittedOffsets(t, "g"), map[string]map[int32]int64{"tombstones": {0: 2}})
}

func TestReplicasLogDirectoriesAndTheController(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithBrokers(2), WithLogDirs(2), WithControllerConfig("num.partitions", 3),
		WithTopicOptions("a", TopicOptions{Partitions: 1, ReplicationFactor: 1}))
	kafka.CreateTopicWith(t, "b", TopicOptions{ReplicationFactor: 1})
	equal(t, len(regexp.MustCompile(`[ab]-.*ISR \[\d\]`).FindAllString(kafka.Report(t), -1)), 4)
	equal(t, len(kafka.Node(2).LogDirs(t)), 2)
	contains(t, kafka.Log(t), "--- broker 2 ---", "--- controller")
	contains(t, kafka.ControllerAddress(), "127.0.0.1:")
}

func TestOptionsAreAppliedOrRefused(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithTopic("a", 1), WithArgument("topics", []string{"b"}), WithTopic("c", 1),
		WithArgument("config", map[string]int{"num.partitions": 2}), WithConfig("log.retention.ms", -1))
	contains(t, kafka.Report(t), "a-0", "b-1", "c-0")
	contains(t, outputOf(func(t testing.TB) { Start(t, WithArgument("config", "a=b"), WithConfig("c", 1)) }), "both")
	contains(t, outputOf(func(t testing.TB) { kafka.ProduceRecord(t, "b", Record{Partition: 1}) }), "ToPartition")
}

func TestKafkaVersionMetricsAndChangedSettings(t *testing.T) {
	t.Parallel()
	kafka := Start(t, WithKafkaVersion("3.6"))
	contains(t, kafka.Report(t), "limited to Kafka 3.6")
	kafka.RestartWith(t, Params{"num.partitions": 2})
	kafka.Produce(t, "a", "x", "y")
	equal(t, kafka.Metric(t, "kafka_log_log_logendoffset", map[string]string{"topic": "a"}), 2.0)
	equal(t, kafka.Metric(t, "kafka_log_log_numlogsegments", nil), 2.0)
	equal(t, kafka.Metrics(t)["kafka_server_replicamanager_partitioncount"], 2.0)
}

func TestAServerThatExitsWhileIdleIsNoticed(t *testing.T) {
	t.Parallel()
	exiting, _ := startServer("true")
	for exiting.isRunning() {
		time.Sleep(time.Millisecond)
	}
	contains(t, exiting.call(context.Background(), "start", nil, nil).Error(), "has exited")
}

func TestSecuritySettings(t *testing.T) {
	t.Parallel()
	seed := filepath.Join(t.TempDir(), "seed.toml")
	equal(t, os.WriteFile(seed, []byte("topics.a.records = ['x']"), 0o600), nil)
	kafka := Start(t, WithSecurity("SASL_SSL"), WithUser("ann", "secret"), WithSeed(seed), WithSchemaRegistry())
	connection, err := tls.Dial("tcp", kafka.Addrs()[0], kafka.TLSConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	connection.Close()
	mechanism, username, password := kafka.SASL()
	equal(t, []string{mechanism, username, password}, []string{"PLAIN", "test", "test-secret"})
	equal(t, kafka.LibrdkafkaConfig()["security.protocol"], "SASL_SSL")
	equal(t, kafka.Records(t, "a").Values(), []string{"x"})
	contains(t, kafka.SchemaRegistryURL(), "http://127.0.0.1:")
	equal(t, Start(t, WithStrict()).TLSConfig(t) == nil, true)
}

func TestAMissingOrBrokenProgramIsExplained(t *testing.T) {
	_, err := startServer("no-such-barnabas")
	contains(t, err.Error(), "no-such-barnabas", "pipx install", "BARNABAS_BIN")
	broken, _ := startServer("sh")
	contains(t, broken.call(context.Background(), "start", nil, nil).Error(), "has exited", "sh:")
}
