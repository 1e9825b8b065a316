package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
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

// FromKafkaValue is [FromKafka] for a setting whose value is known: log.retention.hours and 2 give "topic-default retention.ms=2h".
func FromKafkaValue(name, value string) string {
	ours := FromKafka(name)
	setting, isTopicDefault := strings.CutSuffix(ours, "=VALUE")
	if !isTopicDefault || value == "" {
		return ours
	}
	return setting + "=" + TopicDefaultValue(name, value)
}

// TopicDefaultValue converts the value of a broker setting of Apache Kafka to that of the topic default that it sets, with a
// unit where that has one: log.retention.hours and 2 give "2h". Other values are returned unchanged.
func TopicDefaultValue(name, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return value
	}
	for _, d := range topicconfig.Definitions() {
		i := slices.IndexFunc(d.Synonyms, func(s topicconfig.Synonym) bool { return s.Name == name })
		if i < 0 {
			continue
		}
		scale := d.Synonyms[i].Scale
		switch {
		case n < 0 && scale > 1:
			return "-1" // no limit
		case n <= 0:
			return value
		case n > math.MaxInt64/scale:
			return strconv.FormatInt(math.MaxInt64, 10)
		case strings.HasSuffix(d.Name, ".ms") && n*scale < math.MaxInt64/int64(time.Millisecond):
			return units.FormatDuration(time.Duration(n*scale) * time.Millisecond)
		case strings.HasSuffix(d.Name, ".bytes"):
			return units.FormatSize(n)
		}
		return strconv.FormatInt(n*scale, 10)
	}
	return value
}

// warnOfKafkaVariables names the variables by which Kafka's container images take the settings that this server also has.
func (l *loader) warnOfKafkaVariables(environ []string) {
	var names []string
	for _, kv := range environ {
		env, _, _ := strings.Cut(kv, "=")
		setting, isKafkas := strings.CutPrefix(env, "KAFKA_")
		if !isKafkas {
			continue
		}
		name := settingOfVariable(strings.TrimPrefix(setting, "CFG_"))
		if find(name) != nil || FromKafka(name) != "" {
			names = append(names, env)
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		l.warnings = append(l.warnings, "KAFKA_* variables are ignored ("+strings.Join(names, ", ")+
			"): settings come from TIDEMARK_* variables, and 'tidemark config convert' translates Kafka's")
	}
}

// settingOfVariable returns the dotted name for a variable without its prefix.
func settingOfVariable(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "_", "."))
}
