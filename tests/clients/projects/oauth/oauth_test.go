// Produces with tokens for a user whom the test names.
package orders

import (
	"errors"
	"net/http"
	"net/url"
	"testing"
	"time"

	"barnabas.test/barnabastest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

func TestOAuth(t *testing.T) {
	kafka := barnabastest.Start(t, barnabastest.WithOAuth(), barnabastest.WithTopic("orders", 1))
	provider := kafka.OAuth(t)
	connect := func(lifetime time.Duration) *kgo.Client {
		login := oauth.Auth{Token: provider.Token(t, "alice", lifetime)}
		client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addrs()...), kgo.SASL(login.AsMechanism()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		return client
	}
	record := &kgo.Record{Topic: "orders", Value: []byte("one")}
	if err := connect(time.Hour).ProduceSync(t.Context(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	kafka.WaitForRecords(t, "orders", 1)
	if err := connect(0).Ping(t.Context()); err == nil || errors.Is(err, kerr.UnsupportedSaslMechanism) {
		t.Fatalf("an expired token got %v", err)
	}

	_, id, secret := kafka.SASL()
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {id}, "client_secret": {secret}}
	provider.Stop(t)
	if _, err := http.PostForm(provider.TokenURL, form); err == nil {
		t.Fatal("the stopped endpoint responded")
	}
	provider.Start(t)
	provider.SetTokenLifetime(t, time.Minute)
	response, err := http.PostForm(provider.TokenURL, form)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response, err)
	}
	response.Body.Close()
}
