// Produces and consumes with sarama's default settings until it is killed. old.mod builds it with sarama 1.43.
package main

import (
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	brokers, topic := []string{os.Args[1]}, os.Args[2]
	consumer := must(sarama.NewConsumer(brokers, nil))
	for _, partition := range must(consumer.Partitions(topic)) {
		reader := must(consumer.ConsumePartition(topic, partition, sarama.OffsetNewest))
		go func() {
			for range reader.Messages() {
			}
		}()
	}
	producer := must(sarama.NewSyncProducer(brokers, nil))
	for range time.Tick(2 * time.Millisecond) {
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("v")}); err != nil {
			log.Fatal(err)
		}
	}
}
