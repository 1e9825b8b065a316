package grouphost

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
)

const (
	consumerSession   = "consumer.session.timeout.ms"
	consumerHeartbeat = "consumer.heartbeat.interval.ms"
)

// Settings returns the settings of single groups.
func (h *Host) Settings() *ConfigStore { return h.settings }

// Definitions lists what can be set for a single group.
func Definitions(c GroupConfig) []ConfigDefinition {
	defaults := consumergroup.DefaultSettings()
	return []ConfigDefinition{
		beatsWithinSession(consumerHeartbeat, consumerSession, intSetting(consumerHeartbeat,
			millis(c.ConsumerHeartbeatInterval, defaults.HeartbeatMs), 10, math.MaxInt32,
			"How often members of the consumer protocol send heartbeats.")),
		beatsWithinSession(consumerHeartbeat, consumerSession, intSetting(consumerSession,
			millis(c.ConsumerSessionTimeout, defaults.SessionMs), millis(c.MinSessionTimeout, 6000), millis(c.MaxSessionTimeout, 1_800_000),
			"How long a member of the consumer protocol may send no heartbeat before it is removed.")),
	}
}

func millis(d time.Duration, byDefault int32) int32 {
	return cmp.Or(int32(min(d.Milliseconds(), math.MaxInt32)), byDefault)
}

// beatsWithinSession adds the rule that the heartbeat interval is shorter than the session.
func beatsWithinSession(heartbeat, session string, d ConfigDefinition) ConfigDefinition {
	check := d.Check
	d.Check = func(value string, inForce func(string) string) error {
		interval, _ := strconv.Atoi(inForce(heartbeat))
		timeout, malformed := strconv.Atoi(inForce(session))
		if err := check(value, inForce); err != nil || malformed != nil || interval < timeout {
			return err
		}
		return fmt.Errorf("%s (%d) must be less than %s (%d)", heartbeat, interval, session, timeout)
	}
	return d
}

// Validate refuses defaults that are out of range, or under which every member would expire.
func (c GroupConfig) Validate() error {
	defaults := consumergroup.DefaultSettings()
	interval, timeout := millis(c.ConsumerHeartbeatInterval, defaults.HeartbeatMs), millis(c.ConsumerSessionTimeout, defaults.SessionMs)
	if interval < 0 || interval >= timeout {
		return fmt.Errorf("group.%s (%d) must be positive and less than group.%s (%d)", consumerHeartbeat, interval, consumerSession, timeout)
	}
	share := ConfigStore{Definitions: shareDefinitions(c)}
	for _, d := range share.Definitions {
		// The bounds of the session timeout are for what a group chooses, not for the default.
		if err := d.Check(d.Default, share.Default); err != nil && d.Name != shareSession {
			return fmt.Errorf("group.%s: %w", d.Name, err)
		}
	}
	return nil
}

func (h *Host) consumerSettings(group string) consumergroup.Settings {
	return consumergroup.Settings{
		SessionMs: h.settings.Int(group, consumerSession), HeartbeatMs: h.settings.Int(group, consumerHeartbeat),
		MaxSize: h.config.Groups.ConsumerMaxSize,
	}
}
