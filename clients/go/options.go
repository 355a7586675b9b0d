package barnabastest

import (
	"path/filepath"
	"strconv"
	"time"
)

// Params are the named arguments of a call to the test server.
type Params map[string]any

// section returns the nested arguments under a name, and adds them if they are missing.
func (p Params) section(name string) Params {
	nested, ok := p[name].(Params)
	if !ok {
		nested = Params{}
		p[name] = nested
	}
	return nested
}

type settings struct {
	params      Params
	waitTimeout time.Duration
}

// An Option configures the broker of [Start] or [New].
type Option func(*settings)

// WithTopic creates a topic at startup.
func WithTopic(name string, partitions int) Option {
	return func(s *settings) { s.params.section("topics").section(name)["partitions"] = partitions }
}

// WithTopicConfig creates a topic at startup with a setting, such as cleanup.policy.
func WithTopicConfig(name, key string, value any) Option {
	return func(s *settings) { s.params.section("topics").section(name).section("config")[key] = value }
}

// WithConfig gives every broker a setting, by Kafka's name.
func WithConfig(key string, value any) Option {
	return func(s *settings) { s.params.section("config")[key] = value }
}

// WithBrokers starts a cluster of this size. Node ids count from 1.
func WithBrokers(count int) Option { return WithArgument("brokers", count) }

// WithBrokerConfig gives one broker a setting, such as broker.rack.
func WithBrokerConfig(nodeID int, key string, value any) Option {
	return func(s *settings) { s.params.section("broker_config").section(strconv.Itoa(nodeID))[key] = value }
}

// WithSecurity sets the protocol of the client listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
func WithSecurity(protocol string) Option { return WithArgument("security", protocol) }

// WithUser adds a SASL user.
func WithUser(name, password string) Option {
	return func(s *settings) { s.params.section("users")[name] = password }
}

// WithSeed creates the topics, records, users and ACLs of a TOML file.
func WithSeed(path string) Option {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	return WithArgument("seed", path)
}

// WithStrict uses Kafka's defaults, waits and errors where test brokers are more lenient.
func WithStrict() Option { return WithArgument("strict", true) }

// WithSchemaRegistry serves a schema registry at [Broker.SchemaRegistryURL].
func WithSchemaRegistry() Option { return WithArgument("schema_registry", true) }

// WithWaitTimeout sets how long the Wait methods wait. The default is 30 seconds.
func WithWaitTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.waitTimeout = timeout }
}

// WithArgument sets any argument of the test server's start method, such as port or sasl_mechanism.
func WithArgument(name string, value any) Option {
	return func(s *settings) { s.params[name] = value }
}
