// A slow franz-go consumer. It works through one large fetch, so its idle fetch connection closes.
//
// Arguments: the bootstrap server, and the name of the group and its topic.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	for {
		client.PollRecords(context.Background(), 70).EachRecord(func(*kgo.Record) { time.Sleep(time.Second) })
	}
}
