// franz-go producers and consumers that a test drives, each in a goroutine. tests/backup/driven.py has the
// protocol, whose settings have Java's names.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// More than a test sends to a client that does not respond, so that one client never blocks the others.
const drivenCommandsMax = 10_000

type driven struct {
	name     string
	commands chan []string
}

func runDriven(library string) {
	run := driven.run
	if library == "sarama" {
		run = driven.runSarama
		sarama.Logger = log.Default()
	}
	clients := map[string]driven{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		if words[1] == "start" {
			clients[words[0]] = driven{words[0], make(chan []string, drivenCommandsMax)}
			go run(clients[words[0]], words[2], words[3], words[4:])
		} else {
			clients[words[0]].commands <- words[1:]
		}
	}
}

func (d driven) report(words ...any) {
	fmt.Println(d.name, strings.Join(strings.Fields(fmt.Sprintln(words...)), " "))
}

func (d driven) run(role, topic string, settings []string) {
	prefix := func() string { return time.Now().Format(time.StampMilli) + " " + d.name + " " }
	options := []kgo.Opt{kgo.ClientID(d.name), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix))}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		if role != "assigned" || name == "bootstrap.servers" { // the others need a group
			options = append(options, drivenOption(role, name, value))
		}
	}
	if role == "producer" {
		options = append(options, kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	} else {
		options = append(options, kgo.ConsumeTopics(topic))
	}
	if role == "share" {
		options = append(options, kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, result := range results {
				if result.Err != nil {
					log.Println(d.name, "acknowledging in partition", result.Partition, "failed:", result.Err)
				}
			}
		}))
	}
	client := must(kgo.NewClient(options...))
	if role != "producer" {
		d.consume(client)
	} else if err := d.produce(client); err != nil {
		d.report("failed", err)
	}
	client.Close()
	d.report("closed")
}

func drivenOption(role, name, value string) kgo.Opt {
	duration := func() time.Duration { return must(time.ParseDuration(value + "ms")) }
	switch {
	case name == "bootstrap.servers":
		return kgo.SeedBrokers(value)
	case name == "transactional.id":
		return kgo.TransactionalID(value)
	case name == "group.id" && role == "share":
		return kgo.ShareGroup(value)
	case name == "group.id":
		return kgo.ConsumerGroup(value)
	case name == "group.protocol" && value == "consumer":
		return kgo.WithContext(context.WithValue(context.Background(), "opt_in_kafka_next_gen_balancer_beta", true))
	case name == "auto.offset.reset" && value == "earliest":
		return kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())
	case name == "auto.offset.reset" && value == "latest":
		return kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())
	case name == "session.timeout.ms":
		return kgo.SessionTimeout(duration())
	case name == "heartbeat.interval.ms":
		return kgo.HeartbeatInterval(duration())
	case name == "auto.commit.interval.ms":
		return kgo.AutoCommitInterval(duration())
	}
	log.Fatalf("unknown setting %s=%s", name, value)
	return nil
}

func (d driven) produce(client *kgo.Client) error {
	var isDoomed atomic.Bool
	d.report("ready")
	for {
		var err error
		switch words := <-d.commands; words[0] {
		case "stop":
			return client.Flush(context.Background())
		case "begin":
			isDoomed.Store(false)
			err = client.BeginTransaction()
		case "send":
			key := words[2]
			made := &kgo.Record{Partition: int32(must(strconv.Atoi(words[1]))), Key: []byte(key), Value: []byte(key)}
			client.Produce(context.Background(), made, func(_ *kgo.Record, err error) {
				if err == nil {
					d.report("acknowledged", key, made.Offset)
				} else {
					isDoomed.Store(true)
					d.report("refused", key, err)
				}
			})
		default:
			if err = client.Flush(context.Background()); err == nil {
				err = d.end(client, words[0] == "commit" && !isDoomed.Load())
			}
		}
		if err != nil {
			return err
		}
	}
}

func (d driven) end(client *kgo.Client, commits bool) error {
	if commits {
		err := client.EndTransaction(context.Background(), kgo.TryCommit)
		if err == nil {
			d.report("committed")
		}
		if !errors.Is(err, kerr.OperationNotAttempted) && !errors.Is(err, kerr.TransactionAbortable) {
			return err
		}
		d.report("error", err)
	}
	err := client.EndTransaction(context.Background(), kgo.TryAbort)
	if err == nil {
		d.report("aborted")
	}
	return err
}

func (d driven) consume(client *kgo.Client) {
	running, stop := context.WithCancel(context.Background())
	go func() {
		<-d.commands
		stop()
	}()
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		fetches.EachError(func(_ string, _ int32, err error) {
			if !errors.Is(err, context.Canceled) {
				d.report("error", err)
			}
		})
		fetches.EachRecord(func(seen *kgo.Record) { d.report("read", string(seen.Key), string(seen.Value)) })
	}
}
