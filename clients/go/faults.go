package barnabastest

import (
	"testing"
	"time"
)

// Faults installs rules. APIs and errors have Kafka's names, such as Produce and NOT_ENOUGH_REPLICAS.
type Faults struct{ target target }

// A Filter narrows the requests that a rule applies to. Counts are per node.
type Filter func(Params)

// Times stops a rule after this many hits. The default is unlimited.
func Times(count int) Filter { return func(p Params) { p["times"] = count } }

// After lets this many matching requests pass first.
func After(count int) Filter { return func(p Params) { p["after"] = count } }

// ForTopic matches the requests that contain a topic.
func ForTopic(name string) Filter { return func(p Params) { p["topic"] = name } }

// ForGroup matches the requests of a group.
func ForGroup(name string) Filter { return func(p Params) { p["group"] = name } }

// ForClientID matches the requests of a client.
func ForClientID(id string) Filter { return func(p Params) { p["client_id"] = id } }

// Probability hits this share of the requests. The same seed makes the same choices.
func Probability(share float64, seed int64) Filter {
	return func(p Params) { p["probability"], p["seed"] = share, seed }
}

// A Rule is an installed fault. It lasts until it is removed or its broker stops.
type Rule struct{ target target }

// Hits returns how many requests the rule has affected.
func (r Rule) Hits(t testing.TB) (hits int) {
	t.Helper()
	r.target.must(t, "rule.hits", nil, &hits)
	return hits
}

// Remove ends the fault.
func (r Rule) Remove(t testing.TB) {
	t.Helper()
	r.target.must(t, "rule.remove", nil, nil)
}

func (f Faults) add(t testing.TB, action string, params Params, filters []Filter) Rule {
	t.Helper()
	for _, apply := range filters {
		apply(params)
	}
	var added struct{ Rule int }
	f.target.must(t, "faults."+action, params, &added)
	return Rule{target{f.target.server, Params{"broker": f.target.handles["broker"], "rule": added.Rule}}}
}

// DropRequest closes the connection without handling the request.
func (f Faults) DropRequest(t testing.TB, api string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "drop_request", Params{"api": api}, filters)
}

// DropResponse handles the request, then closes the connection instead of responding.
func (f Faults) DropResponse(t testing.TB, api string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "drop_response", Params{"api": api}, filters)
}

// Restart handles the request, then restarts the broker instead of responding.
func (f Faults) Restart(t testing.TB, api string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "restart", Params{"api": api}, filters)
}

// Error returns an error code without handling the request.
func (f Faults) Error(t testing.TB, api, code string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "error", Params{"api": api, "error": code}, filters)
}

// Delay handles the request, but responds late.
func (f Faults) Delay(t testing.TB, api string, delay time.Duration, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "delay", Params{"api": api, "seconds": delay.Seconds()}, filters)
}

// Throttle responds with a throttle time, and holds the connection's next request that long.
func (f Faults) Throttle(t testing.TB, api string, throttle time.Duration, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "throttle", Params{"api": api, "seconds": throttle.Seconds()}, filters)
}

// DiskFull fails produce requests and offset commits with the errors of a failed write.
func (f Faults) DiskFull(t testing.TB, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "disk_full", Params{}, filters)
}

// Rebalance rebalances a group once, at its next heartbeat.
func (f Faults) Rebalance(t testing.TB, group string) Rule {
	t.Helper()
	return f.add(t, "rebalance", Params{"group": group}, nil)
}

// HoldOutput stores no produce request for a while, from the first one on.
func (f Faults) HoldOutput(t testing.TB, hold time.Duration, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "hold_output", Params{"seconds": hold.Seconds()}, filters)
}

// RefuseOutput fails produce requests with INVALID_RECORD, which no client retries.
func (f Faults) RefuseOutput(t testing.TB, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "refuse_output", Params{}, filters)
}

// RefuseAlone delivers only the first records of an input topic, refuses the last one's output once, and goes on.
func (f Faults) RefuseAlone(t testing.TB, topic, input string, records int) Rule {
	t.Helper()
	return f.add(t, "refuse_alone", Params{"topic": topic, "input": input, "records": records}, nil)
}

// LateResponse stores the records of a produce request, but responds late.
func (f Faults) LateResponse(t testing.TB, delay time.Duration, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "late_response", Params{"seconds": delay.Seconds()}, filters)
}

// TakePartitions treats a member that commits as replaced until it rejoins, once unless [Times] says otherwise.
func (f Faults) TakePartitions(t testing.TB, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "take_partitions", Params{}, filters)
}

// RebalanceMidBatch delivers some records of a topic, and withholds the rest until a group has rebalanced.
// Its only filter is [ForGroup].
func (f Faults) RebalanceMidBatch(t testing.TB, topic string, records int, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "rebalance_mid_batch", Params{"topic": topic, "records": records}, filters)
}

// AddGaps leaves offsets unused before and within each batch of a topic.
func (f Faults) AddGaps(t testing.TB, topic string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "add_gaps", Params{"topic": topic}, filters)
}

// AddAborted puts an aborted copy of a record before and within each batch of a topic.
func (f Faults) AddAborted(t testing.TB, topic string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "add_aborted", Params{"topic": topic}, filters)
}

// AddTombstones puts a record with a null value before and within each batch of a topic.
func (f Faults) AddTombstones(t testing.TB, topic string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "add_tombstones", Params{"topic": topic}, filters)
}

// AddPoison puts a value that cannot be decoded before and within each batch of a topic.
func (f Faults) AddPoison(t testing.TB, topic string, filters ...Filter) Rule {
	t.Helper()
	return f.add(t, "add_poison", Params{"topic": topic}, filters)
}

// AddPartitions gives a topic this many more partitions, now or when it is created.
func (f Faults) AddPartitions(t testing.TB, topic string, count int) Rule {
	t.Helper()
	return f.add(t, "add_partitions", Params{"topic": topic, "count": count}, nil)
}

// AdvanceClock moves the broker's time forward, so that sessions, transactions and records expire.
func (f Faults) AdvanceClock(t testing.TB, by time.Duration) {
	t.Helper()
	f.target.must(t, "faults.advance_clock", Params{"seconds": by.Seconds()}, nil)
}

// Clear removes all rules.
func (f Faults) Clear(t testing.TB) {
	t.Helper()
	f.target.must(t, "faults.clear", nil, nil)
}
