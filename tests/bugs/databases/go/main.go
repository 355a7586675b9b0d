// Services with franz-go and the connection pool of database/sql. The argument names a bug or its twin.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	_ "github.com/lib/pq"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func connect(options ...kgo.Opt) *kgo.Client {
	brokers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...))...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func store(db *sql.DB, record *kgo.Record) error {
	var payment struct {
		ID, Amount int
		Account    string
	}
	if err := json.Unmarshal(record.Value, &payment); err != nil {
		log.Printf("skipping the record at offset %d", record.Offset)
		return nil
	}
	_, err := db.Exec("INSERT INTO payments VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
		payment.ID, payment.Account, payment.Amount)
	return err
}

// consume stores payments. Without retries, it expects a record that it did not commit to come again.
func consume(ctx context.Context, db *sql.DB, retries bool) {
	client := connect(kgo.ConsumerGroup("accounts"), kgo.ConsumeTopics("payments"), kgo.DisableAutoCommit())
	defer client.Close()
	for ctx.Err() == nil {
		for _, record := range client.PollRecords(ctx, 100).Records() {
			err := store(db, record)
			for retries && err != nil {
				if ctx.Err() != nil {
					return
				}
				time.Sleep(500 * time.Millisecond)
				err = store(db, record)
			}
			if err == nil {
				err = client.CommitRecords(context.Background(), record)
			}
			if err != nil {
				log.Print(err)
			}
		}
	}
}

func publishNext(ctx context.Context, db *sql.DB, client *kgo.Client, skipsTooLarge bool) error {
	var id int
	record := &kgo.Record{Topic: "payments"}
	row := db.QueryRow("SELECT id, account, body FROM outbox WHERE NOT is_sent AND error IS NULL ORDER BY id LIMIT 1")
	if err := row.Scan(&id, &record.Key, &record.Value); err != nil {
		return err
	}
	err := client.ProduceSync(ctx, record).FirstErr()
	if err == nil {
		_, err = db.Exec("UPDATE outbox SET is_sent = true WHERE id = $1", id)
	} else if skipsTooLarge && errors.Is(err, kerr.MessageTooLarge) {
		_, err = db.Exec("UPDATE outbox SET error = $1 WHERE id = $2", err.Error(), id)
	}
	return err
}

// relay publishes the rows of a table in order, and retries every failure.
func relay(ctx context.Context, db *sql.DB, skipsTooLarge bool) {
	client := connect()
	defer client.Close()
	for ctx.Err() == nil {
		if err := publishNext(ctx, db, client, skipsTooLarge); err != nil {
			if !errors.Is(err, sql.ErrNoRows) {
				log.Print(err)
			}
			time.Sleep(200 * time.Millisecond)
		}
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL")+"?sslmode=disable")
	if err != nil {
		log.Fatal(err)
	}
	switch name := os.Args[1]; name {
	case "reads_on", "retries":
		consume(ctx, db, name == "retries")
	case "resends_too_large", "skips_too_large":
		relay(ctx, db, name == "skips_too_large")
	default:
		log.Fatalf("there is no service %s", name)
	}
}
