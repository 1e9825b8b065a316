package topicconfig

import (
	"maps"
	"slices"
	"strings"
)

// IsStateTopic reports whether a coordinator keeps its state in a topic. A key's partition follows from the number of partitions, and
// its last record must stay and be readable at once.
func IsStateTopic(name string) bool {
	return name == "__consumer_offsets" || name == "__transaction_state"
}

// stateSettings are the values that a state topic always has.
var stateSettings = map[string]string{"cleanup.policy": "compact", "delivery.mode": string(DeliveryImmediate)}

// CheckStateTopic returns an [*InvalidError] if the overrides would make a topic lose a coordinator's state.
func CheckStateTopic(topic string, overrides map[string]string) error {
	if !IsStateTopic(topic) {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(stateSettings)) {
		if value, isSet := overrides[name]; isSet && strings.TrimSpace(value) != stateSettings[name] {
			reason := topic + " holds the state of a coordinator, so the value must be " + stateSettings[name]
			return &InvalidError{Violations: []error{&ValueError{Name: name, Value: value, Reason: reason}}}
		}
	}
	return nil
}

// MendStateTopic returns overrides that pass [CheckStateTopic]. Kafka and earlier releases could store others. It does not modify its
// argument, but may return it.
func MendStateTopic(topic string, overrides map[string]string) map[string]string {
	if CheckStateTopic(topic, overrides) == nil {
		return overrides
	}
	mended := maps.Clone(overrides)
	for name, value := range stateSettings {
		if _, isSet := mended[name]; isSet {
			mended[name] = value
		}
	}
	return mended
}
