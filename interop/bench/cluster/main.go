// Command cluster measures three Tidemark nodes beside three Apache Kafka nodes on this machine: the rate of acks=all
// writes to three replicas. With -keyed it measures keyed records on many partitions, also beside the last release and a plain program.
// With -etcd it measures how long writes pause when nodes are stopped, killed or cut off, or the elections of the embedded etcd
// under a busy disk.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

const recordBytes, producers, partitions = 1024, 4, 12

var (
	duration   = flag.Duration("duration", 4*time.Second, "length of each measurement")
	warmup     = flag.Duration("warmup", 20*time.Second, "load on Kafka before it is measured; its JIT needs about 100s")
	batchBytes = flag.Int("batch", 16<<10, "largest batch in bytes; the default is the Java producer's")
	withKafka  = flag.Bool("kafka", true, "measure Apache Kafka too")
	etcdPart   = flag.String("etcd", "", "measure instead: failover, network faults, a group whose coordinator vanishes, or elections under a busy disk")
	rounds     = flag.Int("rounds", 3, "measurements of each row, or rounds of -etcd failover, each with five kills and restarts")
	delay      = flag.Duration("delay", 40*time.Millisecond, "what the store of -etcd failover adds to each request")
	outside    = flag.Bool("outside", false, "give the nodes of -etcd failover an outside etcd")
	writePause = flag.Duration("pause", 20*time.Millisecond, "between two writes of -etcd, which leaves the processor to the nodes")
	faults     = flag.String("faults", "", "a regular expression that selects the faults of -etcd network")
	trace      = flag.Bool("trace", false, "log the faults, long writes and the store's requests of -etcd failover")
)

type result struct {
	unsynced, synced float64 // records a second, as the mean of the rounds
}

func main() {
	flag.Parse()
	log.SetFlags(log.Lmicroseconds)
	if *floorAddrs != "" {
		log.Fatal(serveFloor(strings.Split(*floorAddrs, ","), flag.Arg(0)))
	}
	if err := driver.With(run); err != nil {
		log.Fatal(err)
	}
}

func run(env driver.Env) error {
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Minute)
	defer cancel()
	if *keyed != "" {
		return compareKeyed(ctx, env)
	}
	switch *etcdPart {
	case "":
		return compareWithKafka(ctx, env)
	case "failover":
		return compareFailover(ctx, env)
	case "network":
		return onNetwork(ctx, env, measureNetworkFaults)
	case "group":
		return onNetwork(ctx, env, compareGroups)
	case "elections":
		return countElections(ctx, env)
	}
	return fmt.Errorf("-etcd is failover, network, group or elections, not %q", *etcdPart)
}

func compareWithKafka(ctx context.Context, env driver.Env) error {
	ours, err := tidemark(ctx, env)
	if err != nil {
		return err
	}
	row := func(name string, r result) {
		fmt.Printf("| %s | %.0f | %.0f |\n", name, r.unsynced, r.synced)
	}
	fmt.Println("| three replicas | records/s, page cache | records/s, synced |\n|---|---|---|")
	row("Tidemark", ours)
	if !*withKafka {
		return nil
	}
	theirs, err := kafka(ctx, env)
	if err != nil {
		return err
	}
	row("Kafka", theirs)
	fmt.Printf("| ratio | %.2f | %.2f |\n", ours.unsynced/theirs.unsynced, ours.synced/theirs.synced)
	return nil
}

func tidemark(ctx context.Context, env driver.Env) (result, error) {
	c, err := cluster.Start(ctx, cluster.Options{Install: env.Install, Binary: env.Binary, Dir: env.Dir, Embedded: true})
	if err != nil {
		return result{}, err
	}
	defer c.Close()
	s := system{c.Nodes[0].Server, c.Nodes[1].Server, c.Nodes[2].Server}
	return s.measure(ctx, "tidemark", 0, map[string]*string{"tidemark.flush": new("os")}, nil)
}

func kafka(ctx context.Context, env driver.Env) (result, error) {
	nodes, err := server.StartKafkaCluster(ctx, env.Install, env.Dir, 3)
	defer func() {
		for _, n := range nodes {
			_ = n.Kill()
		}
	}()
	if err != nil {
		return result{}, err
	}
	return system(nodes).measure(ctx, "kafka", *warmup, nil, map[string]*string{"flush.messages": new("1")})
}

// system is the nodes with the ids 1 to 3.
type system []*server.Server

func (s system) client(topic string, o ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(o, kgo.SeedBrokers(s[0].Addr(), s[1].Addr(), s[2].Addr()), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(int32(*batchBytes)), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
}

func (s system) measure(ctx context.Context, name string, warmup time.Duration, unsynced, synced map[string]*string) (r result, err error) {
	client, err := s.client("")
	if err != nil {
		return r, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	// Each load has a topic of its own, which is deleted so that its dirty pages do not slow the next.
	load := func(topic string, settings map[string]*string, d time.Duration) (rate float64) {
		all := map[string]*string{"file.delete.delay.ms": new("0"), "min.insync.replicas": new("3")}
		maps.Copy(all, settings)
		if err == nil {
			_, err = admin.CreateTopic(ctx, partitions, 3, all, topic)
		}
		if err == nil {
			rate, err = s.rate(ctx, topic, d)
		}
		if err == nil {
			_, err = admin.DeleteTopic(ctx, topic)
		}
		return rate
	}
	for i := range int(warmup / (5 * time.Second)) {
		load(fmt.Sprint("warmup", i), []map[string]*string{unsynced, synced}[i%2], 4*time.Second)
	}
	for round := range *rounds {
		unsyncedRate := load(fmt.Sprint("unsynced", round), unsynced, *duration)
		syncedRate := load(fmt.Sprint("synced", round), synced, *duration)
		figure.Add("thousand/s", name+" unsynced", unsyncedRate/1000)
		figure.Add("thousand/s", name+" synced", syncedRate/1000)
		r.unsynced += unsyncedRate / float64(*rounds)
		r.synced += syncedRate / float64(*rounds)
	}
	return r, err
}

// rate returns the records acknowledged a second, after one second of ramp-up.
func (s system) rate(ctx context.Context, topic string, d time.Duration) (float64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel(nil)
	var acked atomic.Int64
	count := func(_ *kgo.Record, err error) {
		acked.Add(1)
		if err != nil {
			cancel(err)
		}
	}
	for range producers {
		client, err := s.client(topic)
		if err != nil {
			return 0, err
		}
		all.Go(func() {
			defer client.Close()
			for i, value := int32(0), make([]byte, recordBytes); ctx.Err() == nil; i++ {
				client.Produce(ctx, &kgo.Record{Partition: i % partitions, Value: value}, count)
			}
		})
	}
	time.Sleep(time.Second)
	before, began := acked.Load(), time.Now()
	time.Sleep(d)
	return float64(acked.Load()-before) / time.Since(began).Seconds(), context.Cause(ctx)
}
