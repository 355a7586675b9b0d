// Produces and consumes with franz-go's default settings until it is killed.
package main

import (
	"context"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// runSteady logs in if `login` holds a user and a password.
func runSteady(bootstrap, topic string, login []string) {
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic)}
	if len(login) == 2 {
		options = append(options, kgo.SASL(plain.Auth{User: login[0], Pass: login[1]}.AsMechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for now := range time.Tick(2 * time.Millisecond) {
			text := []byte(now.String())
			client.Produce(context.Background(), &kgo.Record{Topic: topic, Key: text, Value: text}, nil)
		}
	}()
	for {
		client.PollFetches(context.Background())
	}
}
