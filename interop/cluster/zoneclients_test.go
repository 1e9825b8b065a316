package cluster

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

const zoneRecords, zoneRecordBytes = 3000, 10_000

// zoneJob has a client with its defaults write zoneRecords with keys, or read them.
type zoneJob struct {
	topic, clientID string
	produces        bool
	rack            string // client.rack, or empty
	// stopped is the number of nodes, from the last, that franz-go is not given. Their proxies accept a connection and close it, which
	// that client takes for a lasting error if it is its first.
	stopped int
}

// zoneClient is a client of docs/clients.md, or Spring Kafka.
type zoneClient struct {
	name    string
	run     func(*fixture, zoneJob)
	hasRack bool // it has a setting like client.rack
}

var zoneClients = []zoneClient{
	{"java", (*fixture).runJava, true},
	{"spring", (*fixture).runSpring, true},
	{"librdkafka", pythonClient("librdkafka"), true},
	{"kcat", (*fixture).runKcat, true},
	{"franz-go", (*fixture).runFranz, true},
	{"sarama", (*fixture).runSarama, true},
	{"kafka-go", (*fixture).runKafkaGo, false},
	{"kafka-python", pythonClient("kafka-python"), true},
	{"aiokafka", pythonClient("aiokafka"), true},
	{"kafkajs", (*fixture).runKafkaJS, true},
}

// peerArgs returns the arguments of the zones' programs in interop/peers.
func (f *fixture) peerArgs(j zoneJob) []string {
	mode := "consume"
	if j.produces {
		mode = "produce"
	}
	args := []string{strings.Join(f.Addrs(), ","), j.topic, strconv.Itoa(zoneRecords), strconv.Itoa(zoneRecordBytes), j.clientID, mode}
	if j.rack != "" {
		args = append(args, j.rack)
	}
	return args
}

func (f *fixture) runJava(j zoneJob) {
	f.output(install.JavaProgram("kafka/Zones.java", f.peerArgs(j)...))
}

func (f *fixture) runSpring(j zoneJob) {
	jvm := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", install.Path("spring", "*"), install.Peer("kafka/SpringZones.java")}
	f.output(exec.CommandContext(f.ctx, "java", slices.Concat(jvm, f.peerArgs(j))...))
}

func pythonClient(name string) func(*fixture, zoneJob) {
	return func(f *fixture, j zoneJob) {
		f.output(install.Python("tables/python_zones.py", slices.Concat([]string{name}, f.peerArgs(j))...))
	}
}

func (f *fixture) runKafkaJS(j zoneJob) {
	f.output(install.Node("kafka/kafkajs_zones.js", f.peerArgs(j)...))
}

func (f *fixture) runKcat(j zoneJob) {
	command := exec.CommandContext(f.ctx, "kcat", "-b", strings.Join(f.Addrs(), ","), "-t", j.topic, "-X", "client.id="+j.clientID)
	if j.produces {
		var lines strings.Builder
		for i := range zoneRecords {
			fmt.Fprintf(&lines, "%d:%*s\n", i, zoneRecordBytes, "")
		}
		command.Args, command.Stdin = append(command.Args, "-P", "-K", ":"), strings.NewReader(lines.String())
	} else {
		command.Args = append(command.Args, "-C", "-c", strconv.Itoa(zoneRecords), "-f", "%k", "-X", "client.rack="+j.rack)
	}
	f.output(command)
}

// zoneValue does not compress.
func zoneValue() []byte {
	value := make([]byte, zoneRecordBytes)
	_, _ = rand.Read(value) // it does not fail
	return value
}

func (f *fixture) runFranz(j zoneJob) {
	seeds := f.Addrs()[:len(f.Nodes)-j.stopped]
	options := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID(j.clientID), kgo.Rack(j.rack)}
	if !j.produces {
		options = append(options, kgo.ConsumerGroup(rand.Text()), kgo.ConsumeTopics(j.topic))
	}
	client, err := kgo.NewClient(options...)
	f.must(err)
	defer client.Close()
	if j.produces {
		var records []*kgo.Record
		for i := range zoneRecords {
			records = append(records, &kgo.Record{Topic: j.topic, Key: fmt.Append(nil, i), Value: zoneValue()})
		}
		f.must(client.ProduceSync(f.ctx, records...).FirstErr())
		return
	}
	for read := 0; read < zoneRecords; {
		fetches := client.PollFetches(f.ctx)
		f.must(fetches.Err())
		read += fetches.NumRecords()
	}
}

func (f *fixture) runSarama(j zoneJob) {
	config := sarama.NewConfig()
	config.ClientID, config.RackID = j.clientID, j.rack
	config.Producer.Return.Successes = true // as its SyncProducer demands
	if j.produces {
		producer, err := sarama.NewSyncProducer(f.Addrs(), config)
		f.must(err)
		var messages []*sarama.ProducerMessage
		for i := range zoneRecords {
			messages = append(messages, &sarama.ProducerMessage{Topic: j.topic, Key: sarama.StringEncoder(strconv.Itoa(i)), Value: sarama.ByteEncoder(zoneValue())})
		}
		f.must(producer.SendMessages(messages))
		f.must(producer.Close())
		return
	}
	consumer, err := sarama.NewConsumer(f.Addrs(), config)
	f.must(err)
	partitions, err := consumer.Partitions(j.topic)
	f.must(err)
	read := make(chan struct{}, zoneRecords)
	for _, index := range partitions {
		partition, err := consumer.ConsumePartition(j.topic, index, sarama.OffsetOldest)
		f.must(err)
		defer partition.AsyncClose()
		go func() {
			for range partition.Messages() {
				read <- struct{}{}
			}
		}()
	}
	for range zoneRecords {
		select {
		case <-read:
		case <-f.ctx.Done():
			f.must(f.ctx.Err())
		}
	}
	f.t.Cleanup(func() { _ = consumer.Close() })
}

func (f *fixture) runKafkaGo(j zoneJob) {
	if j.produces {
		transport := &kafka.Transport{ClientID: j.clientID}
		defer transport.CloseIdleConnections()
		// Its default is to want no answer, and so to return before the records have been forwarded.
		writer := &kafka.Writer{Addr: kafka.TCP(f.Addrs()...), Topic: j.topic, Transport: transport, RequiredAcks: kafka.RequireOne}
		var messages []kafka.Message
		for i := range zoneRecords {
			messages = append(messages, kafka.Message{Key: fmt.Append(nil, i), Value: zoneValue()})
		}
		f.must(writer.WriteMessages(f.ctx, messages...))
		f.must(writer.Close())
		return
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: f.Addrs(), Topic: j.topic, GroupID: rand.Text(), Dialer: &kafka.Dialer{ClientID: j.clientID}})
	for range zoneRecords {
		_, err := reader.FetchMessage(f.ctx)
		f.must(err)
	}
	f.must(reader.Close())
}
