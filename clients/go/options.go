package barnabastest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"
)

// Params are the named arguments of a call to the test server.
type Params map[string]any

type settings struct {
	params      Params
	waitTimeout time.Duration
	err         error
}

// An Option configures the broker of [Start] or [New].
type Option func(*settings)

// WithTopic creates a topic at startup.
func WithTopic(name string, partitions int) Option {
	return WithArgument("topics", Params{name: partitions})
}

// WithTopicOptions creates a topic at startup, with a replication factor or settings.
func WithTopicOptions(name string, options TopicOptions) Option {
	return WithArgument("topics", Params{name: options})
}

// WithTopicConfig creates a topic at startup with a setting, such as cleanup.policy.
func WithTopicConfig(name, key string, value any) Option {
	return WithTopicOptions(name, TopicOptions{Config: Params{key: value}})
}

// WithConfig gives every broker a setting, by Kafka's name.
func WithConfig(key string, value any) Option {
	return WithArgument("config", Params{key: value})
}

// WithBrokers starts a cluster of this size. Node ids count from 1.
func WithBrokers(count int) Option { return WithArgument("brokers", count) }

// WithBrokerConfig gives one broker a setting, such as broker.rack.
func WithBrokerConfig(nodeID int, key string, value any) Option {
	return WithArgument("broker_config", map[int]Params{nodeID: {key: value}})
}

// WithControllerConfig gives a cluster's controller a setting, such as broker.session.timeout.ms.
func WithControllerConfig(key string, value any) Option {
	return WithArgument("controller_config", Params{key: value})
}

// WithLogDirs gives each broker this many log directories.
func WithLogDirs(count int) Option { return WithArgument("log_dirs", count) }

// WithSecurity sets the protocol of the client listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
func WithSecurity(protocol string) Option { return WithArgument("security", protocol) }

// WithMutualTLS uses TLS and requires a client certificate, which [Broker.TLSConfig] and
// [Broker.LibrdkafkaConfig] include.
func WithMutualTLS() Option { return WithArgument("mutual_tls", true) }

// WithKerberos starts a Kerberos realm, and has clients log in with GSSAPI. See [Broker.Kerberos].
func WithKerberos() Option { return WithArgument("kerberos", true) }

// WithOAuth starts an identity provider, and has clients log in with OAUTHBEARER. See [Broker.OAuth].
func WithOAuth() Option { return WithArgument("oauth", true) }

// WithUser adds a SASL user.
func WithUser(name, password string) Option {
	return WithArgument("users", Params{name: Params{"password": password}})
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

// WithKafkaVersion offers only the APIs, versions and features of a Kafka release, such as "3.6".
func WithKafkaVersion(release string) Option { return WithArgument("kafka_version", release) }

// WithSchemaRegistry serves a schema registry at [Broker.SchemaRegistryURL].
func WithSchemaRegistry() Option { return WithArgument("schema_registry", true) }

// WithWaitTimeout sets how long the Wait methods wait. The default is 30 seconds.
func WithWaitTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.waitTimeout = timeout }
}

// WithArgument sets any argument of the test server's start method, such as port or sasl_mechanism.
// A map is merged with what other options give that argument.
func WithArgument(name string, value any) Option {
	return func(s *settings) {
		given, err := asJSON(value)
		if name == "topics" {
			given = topicsByName(given)
		}
		if err == nil {
			err = merge(s.params, name, given)
		}
		if err != nil {
			s.err = fmt.Errorf("barnabas: %s: %w", name, err)
		}
	}
}

// asJSON returns a copy of a value in which every map is a map[string]any.
func asJSON(value any) (copied any, err error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&copied)
	return copied, err
}

// topicsByName gives the short forms of topics, which are names and partition counts, the form that merges.
func topicsByName(given any) any {
	switch topics := given.(type) {
	case string:
		return topicsByName([]any{topics})
	case []any:
		byName := map[string]any{}
		for _, name := range topics {
			byName[fmt.Sprint(name)] = map[string]any{}
		}
		return byName
	case map[string]any:
		for name, topic := range topics {
			if count, ok := topic.(json.Number); ok {
				topics[name] = map[string]any{"partitions": count}
			}
		}
	}
	return given
}

func merge(into map[string]any, name string, value any) error {
	earlier, wasMap := into[name].(map[string]any)
	entries, isMap := value.(map[string]any)
	if into[name] != nil && wasMap != isMap {
		return fmt.Errorf("%s is given both as a map and as another value", name)
	}
	if !wasMap {
		into[name] = value
		return nil
	}
	for key, entry := range entries {
		if err := merge(earlier, key, entry); err != nil {
			return err
		}
	}
	return nil
}
