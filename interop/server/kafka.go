package server

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// KafkaOptions configures Apache Kafka.
type KafkaOptions struct {
	// Dir holds everything: configuration and data. It must exist.
	Dir string
	// Heap is the JVM's -Xms and -Xmx. Empty means a small JVM that starts fast, which is unfit for benchmarks.
	Heap string
	// Settings are broker settings, above those that a single node needs.
	Settings map[string]string
	// Listeners are further listeners, in the form of the setting of that name.
	Listeners string

	voter   string // the controller's address in a static quorum; empty for a single node
	machine Machine
}

// clusterID is the id of every cluster that is formatted here; nothing depends on its value.
const clusterID = "dGlkZW1hcmstaW50ZXJvcA"

// KafkaVersion returns the version of Apache Kafka that kafka/pom.xml pins.
func (in Install) KafkaVersion() (string, error) {
	pom, err := os.ReadFile(filepath.Join(in.module, "kafka", "pom.xml"))
	if err != nil {
		return "", fmt.Errorf("kafka: %w", err)
	}
	var project struct {
		Version string `xml:"properties>kafka.version"`
	}
	if err := xml.Unmarshal(pom, &project); err != nil {
		return "", fmt.Errorf("kafka: pom.xml: %w", err)
	}
	return project.Version, nil
}

// NewKafka prepares a single-node Apache Kafka, broker and controller in one. It does not start it.
func NewKafka(in Install, o KafkaOptions) (*Server, error) {
	addr, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("kafka: %w", err)
	}
	controller, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("kafka: %w", err)
	}
	controller = cmp.Or(o.voter, controller)
	if o.machine.Host != "" {
		addr = o.machine.Host + ":9092"
	}
	data := filepath.Join(o.Dir, "data")
	settings := map[string]string{
		"process.roles":                                    "broker,controller",
		"node.id":                                          "1",
		"controller.quorum.bootstrap.servers":              controller,
		"controller.listener.names":                        "CONTROLLER",
		"listeners":                                        "PLAINTEXT://" + addr + ",CONTROLLER://" + controller,
		"advertised.listeners":                             "PLAINTEXT://" + addr,
		"log.dirs":                                         data,
		"offsets.topic.replication.factor":                 "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"group.initial.rebalance.delay.ms":                 "0",
		// A broker that was killed may register again only after its old session has ended.
		"broker.session.timeout.ms":    "1000",
		"broker.heartbeat.interval.ms": "200",
	}
	if o.Listeners != "" {
		settings["listeners"] += "," + o.Listeners
		settings["advertised.listeners"] += "," + o.Listeners
	}
	maps.Copy(settings, o.Settings)
	formatArgs := []string{"format", "-t", clusterID}
	if o.voter == "" {
		formatArgs = append(formatArgs, "--standalone")
	} else {
		delete(settings, "controller.quorum.bootstrap.servers")
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&text, "%s=%s\n", name, settings[name])
	}
	config := filepath.Join(o.Dir, "server.properties")
	if err := os.WriteFile(config, []byte(text.String()), 0o644); err != nil {
		return nil, fmt.Errorf("kafka: %w", err)
	}
	format := in.Java("kafka.tools.StorageTool", append(formatArgs, "-c", config)...)
	if out, err := format.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("kafka: format: %w\n%s", err, out)
	}
	jvm := in.kafkaJVM()
	if o.Heap != "" {
		jvm = []string{"-Xms" + o.Heap, "-Xmx" + o.Heap}
	}
	return &Server{
		name: "kafka", addr: addr, dataDir: data, ask: namesItself(addr),
		command: func() *exec.Cmd { return o.machine.command(in.java(jvm, "kafka.Kafka", []string{config})) },
	}, nil
}
