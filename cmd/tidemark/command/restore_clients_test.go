package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var errNoSchema = errors.New("the registry lacks the schema")

// modelEvent is a record of the topic "events". It names the schema that it was written with, and that schema's id.
type modelEvent struct {
	Name     string `json:"name"`
	Schema   string `json:"schema"`
	SchemaID int32  `json:"schema_id"`
}

// modelClients keep running while their server is stopped, restored and started. They note what they were told.
type modelClients struct {
	kafka, registries []string // they change only while no client runs
	web               http.Client
	writing, reading  sync.WaitGroup
	isFinishing       atomic.Bool
	cancel            context.CancelFunc
	serial            atomic.Int64

	mu sync.Mutex
	// life counts the stops of the server. A write that spans one may have been acknowledged by a log that is lost, and counts for nothing.
	life int
	// kept has the partitions of the events that must be in the topic, and fresh those that were acknowledged in this life, by writer.
	kept  map[modelEvent]int32
	fresh map[string][]modelEvent
	// read has the events that each kind of group has got.
	read map[string]map[modelEvent]bool
}

func newModelClients() *modelClients {
	return &modelClients{
		web:  http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		kept: map[modelEvent]int32{}, fresh: map[string][]modelEvent{}, read: map[string]map[modelEvent]bool{"group": {}, "share": {}},
	}
}

func (c *modelClients) start(kafka, registries []string) {
	ctx, cancel := context.WithCancel(context.Background())
	c.kafka, c.registries, c.cancel = kafka, registries, cancel
	c.isFinishing.Store(false)
	c.writing.Go(func() { c.write(ctx, "idempotent", false) })
	c.writing.Go(func() { c.write(ctx, "transactional", true) })
	c.reading.Go(func() { c.consume(ctx, "group", kgo.ConsumerGroup("billing"), kgo.SessionTimeout(6*time.Second)) })
	c.reading.Go(func() { c.consume(ctx, "share", kgo.ShareGroup("workers")) })
}

// finish lets the writers end their transactions, and then stops the readers. It needs a running server.
func (c *modelClients) finish() {
	c.isFinishing.Store(true)
	c.writing.Wait()
	c.abort()
}

func (c *modelClients) abort() {
	c.cancel()
	c.writing.Wait()
	c.reading.Wait()
}

func (c *modelClients) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.kafka...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	if err != nil {
		panic(err) // the options are constant
	}
	return client
}

// write replaces its producer only after an error, as an application would.
func (c *modelClients) write(ctx context.Context, writer string, isTransactional bool) {
	options := []kgo.Opt{manual(), kgo.DefaultProduceTopic("events"), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if isTransactional {
		options = append(options, kgo.TransactionalID(writer))
	}
	producer := c.connect(options...)
	defer func() { producer.Close() }()
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	for turn := 0; ctx.Err() == nil && !c.isFinishing.Load(); turn++ {
		<-pace.C
		life := c.currentLife()
		serial := c.serial.Add(1)
		event := modelEvent{Name: fmt.Sprint(writer, serial), Schema: fmt.Sprint(writer, serial/8)}
		var err error
		if event.SchemaID, err = c.register(ctx, c.registries[turn%len(c.registries)], event.Schema); err != nil {
			continue
		}
		value, _ := json.Marshal(event) // plain data
		record := &kgo.Record{Partition: int32(turn % 2), Value: value}
		if err := send(ctx, producer, record, isTransactional); err != nil {
			producer.Close()
			producer = c.connect(options...)
			continue
		}
		c.acknowledge(life, writer, event, record.Partition)
	}
}

func send(ctx context.Context, producer *kgo.Client, record *kgo.Record, isTransactional bool) error {
	stop := context.AfterFunc(ctx, producer.Close) // nothing else ends the wait for an idempotent batch
	defer stop()
	if !isTransactional {
		return producer.ProduceSync(ctx, record).FirstErr()
	}
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if err := producer.ProduceSync(ctx, record).FirstErr(); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit)
}

func (c *modelClients) consume(ctx context.Context, kind string, options ...kgo.Opt) {
	if kind == "group" {
		options = append(options, kgo.AutoCommitInterval(100*time.Millisecond), kgo.HeartbeatInterval(200*time.Millisecond))
	}
	consumer := c.connect(append(options, kgo.ConsumeTopics("events"), kgo.FetchMaxWait(200*time.Millisecond))...)
	defer consumer.Close()
	for ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.read[kind][decodeEvent(r.Value)] = true
		})
	}
}

// decodeEvent returns the zero event, which nobody has written, for anything else.
func decodeEvent(value []byte) (event modelEvent) {
	_ = json.Unmarshal(value, &event)
	return event
}

func (c *modelClients) register(ctx context.Context, registry, name string) (id int32, err error) {
	body, _ := json.Marshal(map[string]string{"schema": fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)}) // plain data
	var answer struct{ ID int32 }
	err = c.callRegistry(ctx, http.MethodPost, registry+"/subjects/"+name+"/versions", string(body), &answer)
	return answer.ID, err
}

func (c *modelClients) schemaName(ctx context.Context, id int32) (string, error) {
	var answer struct{ Schema string }
	if err := c.callRegistry(ctx, http.MethodGet, fmt.Sprint(c.registries[0], "/schemas/ids/", id), "", &answer); err != nil {
		return "", err
	}
	var schema struct{ Name string }
	err := json.Unmarshal([]byte(answer.Schema), &schema)
	return schema.Name, err
}

func (c *modelClients) callRegistry(ctx context.Context, method, url, body string, answer any) error {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.web.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w: %s", errNoSchema, text)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return json.Unmarshal(text, answer)
}

func (c *modelClients) currentLife() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.life
}

func (c *modelClients) acknowledge(life int, writer string, event modelEvent, partition int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if life == c.life {
		c.kept[event] = partition
		c.fresh[writer] = append(c.fresh[writer], event)
	}
}

// endLife follows a stop of the server. It returns the events that a copy of the disk would have.
func (c *modelClients) endLife() map[modelEvent]int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.life++
	c.fresh = map[string][]modelEvent{}
	return maps.Clone(c.kept)
}

// forget gives up the events that a procedure is said to lose.
func (c *modelClients) forget(isLost func(event modelEvent, partition int32) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.kept, isLost)
}

// acknowledged returns all events that must be in the topic, those of this life, and the least of the writers' numbers of those.
func (c *modelClients) acknowledged() (kept map[modelEvent]int32, fresh []modelEvent, fromEach int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fresh = append(append(fresh, c.fresh["idempotent"]...), c.fresh["transactional"]...)
	return maps.Clone(c.kept), fresh, min(len(c.fresh["idempotent"]), len(c.fresh["transactional"]))
}

func (c *modelClients) unread(kind string, events []modelEvent) (unread []modelEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, event := range events {
		if !c.read[kind][event] {
			unread = append(unread, event)
		}
	}
	return unread
}

// everRead includes the events that were lost since.
func (c *modelClients) everRead() map[modelEvent]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.read["group"])
}
