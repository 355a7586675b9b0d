package barnabastest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestAProxyForwardsCallsAndInjectsFaults(t *testing.T) {
	var handled atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handled.Add(1) }))
	t.Cleanup(api.Close)
	kafka := Start(t)
	named, other := kafka.NamedProxy(t, api.URL+"/pay", "api"), kafka.Proxy(t, api.URL)
	contains(t, named, "http://", "/pay")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	succeeds := func(url string) bool {
		response, err := client.Post(url, "text/plain", nil)
		return err == nil && response.Body.Close() == nil
	}

	failed := kafka.Faults().FailCall(t, ForTarget("api"), Times(1))
	equal(t, []bool{succeeds(other), succeeds(named), succeeds(named)}, []bool{true, false, true})
	equal(t, []int{failed.Hits(t), int(handled.Load())}, []int{1, 2})

	kafka.Faults().DropCallResponse(t, Times(1))
	equal(t, succeeds(named), false)
	equal(t, handled.Load(), int32(3))

	outage := kafka.Faults().FailCalls(t, time.Hour)
	equal(t, []bool{succeeds(named), succeeds(named)}, []bool{false, false})
	outage.Remove(t)

	held := kafka.Faults().HoldCalls(t, 100*time.Millisecond)
	equal(t, succeeds(named), true)
	equal(t, held.Hits(t), 1)
}

func TestAServiceIsStartedKilledAndRestarted(t *testing.T) {
	dir := t.TempDir()
	script := `echo "$GREETING from ${KAFKA_BOOTSTRAP_SERVERS:?}"; exec sleep 600`
	equal(t, os.WriteFile(filepath.Join(dir, "service.sh"), []byte(script), 0o600), nil)
	kafka := Start(t)
	service := kafka.Service(t, ServiceOptions{
		Command: []string{"sh", "service.sh"}, Env: map[string]string{"GREETING": "hello"}, Dir: dir,
	})
	waitForStartups := func(count int) {
		t.Helper()
		deadline := time.Now().Add(time.Minute)
		for strings.Count(service.Output(t), "hello from") < count {
			if time.Now().After(deadline) {
				t.Fatalf("no startup %d", count)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	waitForStartups(1)
	service.Kill(t)
	equal(t, service.IsRunning(t), false)
	service.Restart(t)
	waitForStartups(2)
	equal(t, service.IsRunning(t), true)
	service.Stop(t)
	equal(t, service.IsRunning(t), false)
	contains(t, kafka.Report(t), "hello from")
}

func TestAMissingServiceFailsTheTest(t *testing.T) {
	kafka := Start(t)
	options := ServiceOptions{Command: []string{"./no-such-service"}}
	contains(t, outputOf(func(t testing.TB) { kafka.Service(t, options) }), "no-such-service")
}
