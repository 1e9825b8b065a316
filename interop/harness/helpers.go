package harness

import (
	"bytes"
	"context"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Limited returns a context that ends the test's waits in time to say what was waited for.
func Limited(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// Client returns a franz-go client of the server under test, closed at the end of the test.
func Client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(Server.Addr())}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// CreateTopics creates topics with one partition each and the given configs, which keep old records: tests choose the
// timestamps that they look for.
func CreateTopics(t *testing.T, configs map[string]string, topics ...string) {
	t.Helper()
	values := map[string]*string{"retention.ms": kadm.StringPtr("-1")}
	for name, value := range configs {
		values[name] = kadm.StringPtr(value)
	}
	created, err := kadm.NewClient(Client(t)).CreateTopics(Limited(t, time.Minute), 1, 1, values, topics...)
	require.NoError(t, err)
	require.NoError(t, created.Error())
}

// loggedError matches an error of Log4j's default configuration, which prints to standard output. The console producer reports a
// record that it has dropped in no other way, and exits with 0.
var loggedError = regexp.MustCompile(`(?m)^\d{4}-\S+ .* ERROR .*\n.*`)

// Java runs a tool of Apache Kafka and returns what it printed.
func Java(t *testing.T, stdin *bytes.Buffer, class string, args ...string) []byte {
	t.Helper()
	command := Install.Java(class, args...)
	if stdin != nil {
		command.Stdin = stdin
	}
	out, errs, err := Bounded(t, command, 2*time.Minute)
	require.NoError(t, err, "%s %s\n%.2000s\n%.2000s", class, strings.Join(args, " "), out, errs)
	require.NotContains(t, string(errs), "ERROR", "%s %s", class, strings.Join(args, " "))
	require.Empty(t, string(loggedError.Find(out)), "%s %s", class, strings.Join(args, " "))
	return out
}

// Bounded runs a command and kills it when the limit passes.
func Bounded(t *testing.T, command *exec.Cmd, limit time.Duration) (stdout, stderr []byte, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	command.Stdout, command.Stderr = &out, &errs
	if err := command.Start(); err != nil {
		return nil, nil, err
	}
	timer := time.AfterFunc(limit, func() { _ = command.Process.Kill() })
	defer timer.Stop()
	err = command.Wait()
	return out.Bytes(), errs.Bytes(), err
}

// CommittedValues reads a topic of one partition as a read_committed consumer, up to the value "last".
func CommittedValues(t *testing.T, addr, topic string) (values []string) {
	ctx := Limited(t, time.Minute)
	c := Client(t, kgo.SeedBrokers(addr), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for len(values) == 0 || values[len(values)-1] != "last" {
		require.NoError(t, ctx.Err(), "after %q", values)
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// Main classes of Kafka's verifiable clients.
const (
	VerifiableProducer = "org.apache.kafka.tools.VerifiableProducer"
	VerifiableConsumer = "org.apache.kafka.tools.VerifiableConsumer"
)
