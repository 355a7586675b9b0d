// Produces and consumes with a library's default settings until it is killed.
package main

import (
	"context"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func runSteady(library, bootstrap, topic string, login []string) {
	if library == "kafka-go" {
		steadyKafkaGo(bootstrap, topic)
	} else {
		steadyFranz(bootstrap, topic, login)
	}
}

// steadyKafkaGo writes from many goroutines, because a write waits until its batch is full.
func steadyKafkaGo(bootstrap, topic string) {
	writer := &kafka.Writer{Addr: kafka.TCP(bootstrap), Topic: topic}
	for range 300 {
		go func() {
			for range time.Tick(30 * time.Millisecond) {
				if err := writer.WriteMessages(context.Background(), kafka.Message{Value: []byte("v")}); err != nil {
					log.Print(err)
				}
			}
		}()
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{bootstrap}, GroupID: topic, Topic: topic})
	for {
		if _, err := reader.FetchMessage(context.Background()); err != nil {
			log.Fatal(err)
		}
	}
}

// steadyFranz logs in if `login` holds a user and a password.
func steadyFranz(bootstrap, topic string, login []string) {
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
