// Package barnabastest gives a test its own Kafka broker, which it can kill, pause, restart and make fail.
//
//	func TestOrders(t *testing.T) {
//		kafka := barnabastest.Start(t, barnabastest.WithTopic("orders", 3))
//		placeOrder(kafka.Addrs(), "one order")
//		records := kafka.WaitForRecords(t, "orders", 1)
//		...
//	}
//
// It runs the program in BARNABAS_BIN, else its own bundled broker, else barnabas from the PATH.
// Everything is safe for concurrent use.
// Methods that take a testing.TB end that test if they fail; from other goroutines, use Call.
package barnabastest

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Broker is a standalone broker or a cluster. For outages in a cluster, use [Broker.Node].
type Broker struct {
	target
	waitTimeout time.Duration
	close       func() error
	warnOnce    sync.Once
	started     struct {
		Broker            int
		BootstrapServers  string            `json:"bootstrap_servers"`
		ConfluentConfig   map[string]string `json:"confluent_config"`
		ControllerAddress string            `json:"controller_address"`
		SchemaRegistryURL string            `json:"schema_registry_url"`
		Warnings          []string
	}
}

// Start returns a fresh broker, which is removed when the test ends. If the test fails, panics or
// reaches the limit of go test -timeout, it shows the broker's report.
func Start(t testing.TB, options ...Option) *Broker {
	t.Helper()
	b, err := New(options...)
	if err != nil {
		t.Fatal(err)
	}
	b.warnOnce.Do(func() { b.logWarnings(t) })
	b.afterTest(t, func() {
		t.Helper()
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// New returns a broker for several tests, as in TestMain. It lasts until Close or the end of the process.
func New(options ...Option) (*Broker, error) {
	s := settings{params: Params{}, waitTimeout: 30 * time.Second}
	for _, apply := range options {
		apply(&s)
	}
	if s.err != nil {
		return nil, s.err
	}
	server, err := sharedServer()
	if err != nil {
		return nil, err
	}
	b := &Broker{waitTimeout: s.waitTimeout}
	if err := server.call(context.Background(), "start", s.params, &b.started); err != nil {
		return nil, err
	}
	b.target = target{server, Params{"broker": b.started.Broker}}
	b.close = sync.OnceValue(func() error { return b.Call(context.Background(), "close", nil, nil) })
	return b, nil
}

// Use begins a test on a shared broker. When the test ends, it logs the report if the test failed, and
// ends all outages and faults. Tests that run in parallel should each Start a broker instead.
func (b *Broker) Use(t testing.TB) {
	t.Helper()
	b.must(t, "clear_report", nil, nil)
	b.warnOnce.Do(func() { b.logWarnings(t) })
	b.afterTest(t, func() {
		t.Helper()
		b.Recover(t)
	})
}

// Close removes the broker and its data. Further calls do nothing.
func (b *Broker) Close() error { return b.close() }

// Addrs returns the HOST:PORT of each node. Restarts do not change them.
func (b *Broker) Addrs() []string { return strings.Split(b.BootstrapServers(), ",") }

// BootstrapServers returns the addresses separated by commas.
func (b *Broker) BootstrapServers() string { return b.started.BootstrapServers }

// SchemaRegistryURL needs [WithSchemaRegistry].
func (b *Broker) SchemaRegistryURL() string { return b.started.SchemaRegistryURL }

// ControllerAddress returns the HOST:PORT of a cluster's controller, for bootstrap.controllers.
func (b *Broker) ControllerAddress() string { return b.started.ControllerAddress }

// Warnings returns what the startup warned of, such as settings that have no effect.
func (b *Broker) Warnings() []string { return b.started.Warnings }

// LibrdkafkaConfig returns the address and security settings for confluent-kafka-go.
func (b *Broker) LibrdkafkaConfig() map[string]string { return maps.Clone(b.started.ConfluentConfig) }

// SASL returns the mechanism and the default user's credentials, which are empty without SASL.
// With [WithOAuth] they are the client id and secret for the token endpoint.
func (b *Broker) SASL() (mechanism, username, password string) {
	config := b.started.ConfluentConfig
	if config["sasl.mechanism"] == "OAUTHBEARER" {
		return "OAUTHBEARER", config["sasl.oauthbearer.client.id"], config["sasl.oauthbearer.client.secret"]
	}
	return config["sasl.mechanism"], config["sasl.username"], config["sasl.password"]
}

// KerberosLogin is what a client needs to log in as one Kerberos user.
type KerberosLogin struct {
	// Principal is Username@Realm.
	Principal, Username, Realm string
	// Keytab and Krb5Conf are paths.
	Keytab      string
	Krb5Conf    string `json:"krb5_conf"`
	ServiceName string `json:"service_name"`
	// Environment has the variables that make this the user of librdkafka, for a whole process.
	Environment map[string]string
}

// Kerberos creates a user if it is new, and returns its keytab. It needs [WithKerberos].
func (b *Broker) Kerberos(t testing.TB, user string) KerberosLogin {
	t.Helper()
	var login struct{ Kerberos *KerberosLogin }
	if b.started.ConfluentConfig["sasl.mechanism"] != "GSSAPI" {
		t.Fatal("Kerberos needs the option WithKerberos")
	}
	b.must(t, "login", Params{"user": user}, &login)
	found := *login.Kerberos
	found.Username, found.Realm, _ = strings.Cut(found.Principal, "@")
	return found
}

// TLSConfig returns a client configuration that trusts the broker, or nil without TLS.
// With [WithMutualTLS] it has the client certificate.
func (b *Broker) TLSConfig(t testing.TB) *tls.Config {
	t.Helper()
	path, ok := b.started.ConfluentConfig["ssl.ca.location"]
	if !ok {
		return nil
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	config := &tls.Config{RootCAs: roots}
	if path, ok := b.started.ConfluentConfig["ssl.certificate.location"]; ok {
		certificate, err := tls.LoadX509KeyPair(path, b.started.ConfluentConfig["ssl.key.location"])
		if err != nil {
			t.Fatal(err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config
}

// CreateTopic creates a topic and waits until every running node knows it.
func (b *Broker) CreateTopic(t testing.TB, name string, partitions int) {
	t.Helper()
	b.must(t, "create_topic", Params{"name": name, "partitions": partitions}, nil)
}

// TopicOptions describe a topic. A zero number means the broker's default.
type TopicOptions struct {
	Partitions        int            `json:"partitions,omitempty"`
	ReplicationFactor int            `json:"replication_factor,omitempty"`
	Config            map[string]any `json:"config,omitempty"`
}

// CreateTopicWith is CreateTopic with a replication factor or settings.
func (b *Broker) CreateTopicWith(t testing.TB, name string, options TopicOptions) {
	t.Helper()
	b.must(t, "create_topic", Params{
		"name":               name,
		"partitions":         cmp.Or(options.Partitions, -1),
		"replication_factor": cmp.Or(options.ReplicationFactor, -1),
		"config":             options.Config,
	}, nil)
}

// DeleteTopic deletes a topic and waits until no running node knows it.
func (b *Broker) DeleteTopic(t testing.TB, name string) {
	t.Helper()
	b.must(t, "delete_topic", Params{"name": name}, nil)
}

// WaitUntilReading waits until a group has a position in each partition of the topics, by default its own.
func (b *Broker) WaitUntilReading(t testing.TB, group string, topics ...string) {
	t.Helper()
	b.wait(t, "wait_until_reading", Params{"group": group, "topics": append([]string{}, topics...)}, nil)
}

// WaitUntilConsumed waits until a group has committed past every record of the topics, by default its own.
func (b *Broker) WaitUntilConsumed(t testing.TB, group string, topics ...string) {
	t.Helper()
	b.wait(t, "wait_until_consumed", Params{"group": group, "topics": append([]string{}, topics...)}, nil)
}

// CommittedOffsets returns a group's committed offsets, by topic and partition.
func (b *Broker) CommittedOffsets(t testing.TB, group string) (offsets map[string]map[int32]int64) {
	t.Helper()
	b.must(t, "committed_offsets", Params{"group": group}, &offsets)
	return offsets
}

// WaitForCleanup runs the retention and compaction that are due, as after [Faults.AdvanceClock].
func (b *Broker) WaitForCleanup(t testing.TB) {
	t.Helper()
	b.wait(t, "wait_for_cleanup", Params{}, nil)
}

// WaitUntilInSync waits until all running replicas of a cluster are in sync.
func (b *Broker) WaitUntilInSync(t testing.TB) {
	t.Helper()
	b.wait(t, "wait_until_in_sync", Params{}, nil)
}

func (b *Broker) wait(t testing.TB, method string, params Params, result any) {
	t.Helper()
	params["timeout"] = b.waitTimeout.Seconds()
	b.must(t, method, params, result)
}

// Reset returns to the topics, records and users of the startup, with no groups or faults.
func (b *Broker) Reset(t testing.TB) {
	t.Helper()
	b.must(t, "reset", nil, nil)
}

// Recover resumes and restarts all nodes, removes all faults and undoes RestartWith. Data stays.
func (b *Broker) Recover(t testing.TB) {
	t.Helper()
	b.must(t, "recover", nil, nil)
}

// Report describes topics, group lag, faults, recent errors and the latest fetches.
func (b *Broker) Report(t testing.TB) (report string) {
	t.Helper()
	b.must(t, "report", nil, &report)
	return report
}

// Node returns one node of a cluster. Ids count from 1.
func (b *Broker) Node(id int) *Node {
	return &Node{target{b.server, Params{"broker": b.started.Broker, "node_id": id}}, id}
}

// Leader returns the leader of a partition in a cluster, and waits for an election if it has none.
func (b *Broker) Leader(t testing.TB, topic string, partition int) *Node {
	t.Helper()
	var leader struct {
		ID int `json:"node_id"`
	}
	b.must(t, "leader", Params{"topic": topic, "partition": partition}, &leader)
	return b.Node(leader.ID)
}
