// Produces with the settings of WithMutualTLS, and then without their certificate.
package orders

import (
	"crypto/tls"
	"testing"

	"barnabas.test/barnabastest"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestMutualTLS(t *testing.T) {
	kafka := barnabastest.Start(t, barnabastest.WithMutualTLS(), barnabastest.WithTopic("orders", 1))
	connect := func(config *tls.Config) *kgo.Client {
		client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addrs()...), kgo.DialTLSConfig(config))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		return client
	}
	record := &kgo.Record{Topic: "orders", Value: []byte("one")}
	if err := connect(kafka.TLSConfig(t)).ProduceSync(t.Context(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	kafka.WaitForRecords(t, "orders", 1)
	anonymous := kafka.TLSConfig(t)
	anonymous.Certificates = nil
	if connect(anonymous).Ping(t.Context()) == nil {
		t.Error("a client without a certificate was served")
	}
}
