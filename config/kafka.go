package config

import (
	"slices"

	"github.com/tidemark-io/tidemark/topicconfig"
)

var kafkaNames = map[string]string{
	"log.dir": "data-dir", "log.dirs": "data-dir", "listeners": "kafka-listen", "advertised.listeners": "kafka-advertise",
	"broker.id": "node.id", "zookeeper.connect": "meta-url", "controller.quorum.voters": "meta-url",
	"controller.quorum.bootstrap.servers": "meta-url",
}

// FromKafka returns how a setting of Apache Kafka that is no key here is spelled instead: a key, such as "data-dir" for log.dirs,
// or a key and its value, such as "topic-default retention.ms=VALUE" for log.retention.hours. It returns "" for other names.
func FromKafka(name string) string {
	for _, d := range topicconfig.Definitions() {
		if d.Name == name || slices.ContainsFunc(d.Synonyms, func(s topicconfig.Synonym) bool { return s.Name == name }) {
			return TopicDefault + " " + d.Name + "=VALUE"
		}
	}
	return kafkaNames[name]
}
