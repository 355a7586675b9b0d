// sarama's producers and group members for driven.go, and its exactly-once copier.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

// drivenSaramaConfig has sarama's defaults, except for what an idempotent producer requires.
func drivenSaramaConfig(name string) *sarama.Config {
	config := sarama.NewConfig()
	config.ClientID = name
	config.Consumer.Return.Errors = true
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	return config
}

// sendWithDeadline adds the delivery timeout that sarama lacks. A batch that it retries after a broker's restart
// can stay without an outcome, even past Net.ReadTimeout. The log then gets the stacks.
func sendWithDeadline(producer sarama.SyncProducer, messages ...*sarama.ProducerMessage) error {
	outcome := make(chan error, 1)
	go func() { outcome <- producer.SendMessages(messages) }()
	select {
	case err := <-outcome:
		var failures sarama.ProducerErrors
		if errors.As(err, &failures) {
			return failures[0].Err
		}
		return err
	case <-time.After(20 * time.Second):
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
		return errors.New("a send had no outcome")
	}
}

func (d driven) runSarama(role, topic string, settings []string) {
	config := drivenSaramaConfig(d.name)
	var brokers []string
	var group string
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		duration := func() time.Duration { return must(time.ParseDuration(value + "ms")) }
		switch {
		case name == "bootstrap.servers":
			brokers = []string{value}
		case name == "group.id":
			group = value
		case name == "transactional.id":
			config.Producer.Transaction.ID = value
		case name == "auto.offset.reset" && value == "earliest":
			config.Consumer.Offsets.Initial = sarama.OffsetOldest
		case name == "session.timeout.ms":
			config.Consumer.Group.Session.Timeout = duration()
		case name == "heartbeat.interval.ms":
			config.Consumer.Group.Heartbeat.Interval = duration()
		case name == "auto.commit.interval.ms":
			config.Consumer.Offsets.AutoCommit.Interval = duration()
		default:
			log.Fatalf("unknown setting %s", setting)
		}
	}
	var err error
	if role == "producer" {
		err = d.produceWithSarama(brokers, topic, config)
	} else {
		err = d.consumeWithSarama(brokers, group, topic, config)
	}
	if err != nil {
		d.report("failed", err)
	}
	d.report("closed")
}

// produceWithSarama ends at the first error, because sarama reuses sequences after a failed send.
func (d driven) produceWithSarama(brokers []string, topic string, config *sarama.Config) error {
	producer, err := sarama.NewSyncProducer(brokers, config)
	if err != nil {
		return err
	}
	defer func() { go producer.Close() }() // it waits for every outcome
	d.report("ready")
	for err == nil {
		switch words := <-d.commands; words[0] {
		case "stop":
			return nil
		case "begin":
			err = producer.BeginTxn()
		case "send":
			partition, key := int32(must(strconv.Atoi(words[1]))), sarama.StringEncoder(words[2])
			message := &sarama.ProducerMessage{Topic: topic, Partition: partition, Key: key, Value: key}
			if err = sendWithDeadline(producer, message); err == nil {
				d.report("acknowledged", key, message.Offset)
			}
		case "commit":
			if err = producer.CommitTxn(); err == nil {
				d.report("committed")
			}
		case "abort":
			if err = producer.AbortTxn(); err == nil {
				d.report("aborted")
			}
		}
	}
	return err
}

// claimReader is a group's handler that needs no setup.
type claimReader func(sarama.ConsumerGroupSession, <-chan *sarama.ConsumerMessage)

func (claimReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (claimReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (read claimReader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	read(session, claim.Messages())
	return nil
}

func (d driven) consumeWithSarama(brokers []string, group, topic string, config *sarama.Config) error {
	member, err := sarama.NewConsumerGroup(brokers, group, config)
	if err != nil {
		return err
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer member.Close()
	reporting.Go(func() {
		for err := range member.Errors() {
			d.report("error", err)
		}
	})
	running, stop := context.WithCancel(context.Background())
	go func() {
		<-d.commands
		stop()
	}()
	read := func(session sarama.ConsumerGroupSession, messages <-chan *sarama.ConsumerMessage) {
		for message := range messages {
			d.report("read", string(message.Key), string(message.Value))
			session.MarkMessage(message, "")
		}
	}
	for running.Err() == nil {
		if err := member.Consume(running, []string{topic}, claimReader(read)); err != nil && running.Err() == nil {
			d.report("error", err)
			time.Sleep(config.Consumer.Group.Rebalance.Retry.Backoff)
		}
	}
	return nil
}

// runSaramaCopier is runCopier with AddMessageToTxn, which sends leader epoch 0 and no member. After an abort
// it rejoins, and so continues at the offsets that the broker has stored.
func runSaramaCopier(arguments []string) {
	brokers, group, source, target := arguments[:1], arguments[1], arguments[2], arguments[3]
	abortEvery := must(strconv.Atoi(arguments[4]))
	config := drivenSaramaConfig(group)
	config.Producer.Transaction.ID = "copier of " + group
	config.Consumer.Return.Errors = false
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.Group.InstanceId = "copier"
	producer, producerErr := sarama.NewSyncProducer(brokers, config)
	member, memberErr := sarama.NewConsumerGroup(brokers, group, config)
	if err := errors.Join(producerErr, memberErr); err != nil {
		fail(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	var transaction sync.Mutex
	count := 0
	read := func(session sarama.ConsumerGroupSession, messages <-chan *sarama.ConsumerMessage) {
		for first := range messages {
			transaction.Lock()
			if session.Context().Err() != nil {
				transaction.Unlock()
				return
			}
			batch := []*sarama.ConsumerMessage{first}
			for range len(messages) {
				batch = append(batch, <-messages)
			}
			count++
			commits := count%abortEvery != 0
			if err := copyWithSarama(producer, batch, group, target, commits); err != nil {
				fail(err)
			}
			transaction.Unlock()
			if !commits {
				fmt.Println("aborted", len(batch))
				return
			}
			fmt.Println("copied", len(batch))
		}
	}
	for {
		if err := member.Consume(context.Background(), []string{source}, claimReader(read)); err != nil {
			fail(err)
		}
	}
}

func copyWithSarama(
	producer sarama.SyncProducer, batch []*sarama.ConsumerMessage, group, target string, commits bool,
) error {
	if err := producer.BeginTxn(); err != nil {
		return err
	}
	copies := make([]*sarama.ProducerMessage, len(batch))
	for i, seen := range batch {
		copies[i] = &sarama.ProducerMessage{Topic: target, Partition: seen.Partition, Value: sarama.ByteEncoder(seen.Value)}
	}
	if err := sendWithDeadline(producer, copies...); err != nil {
		return err
	}
	if err := producer.AddMessageToTxn(batch[len(batch)-1], group, nil); err != nil {
		return err
	}
	if commits {
		return producer.CommitTxn()
	}
	return producer.AbortTxn()
}
