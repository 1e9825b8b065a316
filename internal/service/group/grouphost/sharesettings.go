package grouphost

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/group/deadletter"
)

const (
	shareSession    = "share.session.timeout.ms"
	shareHeartbeat  = "share.heartbeat.interval.ms"
	shareLock       = "share.record.lock.duration.ms"
	shareDeliveries = "share.delivery.count.limit"
	shareLocks      = "share.partition.max.record.locks"
	shareReset      = "share.auto.offset.reset"
	shareIsolation  = "share.isolation.level"
	deadLetterTopic = "errors.deadletterqueue.topic.name"
	deadLetterCopy  = "errors.deadletterqueue.copy.record.enable"

	maxShareMembers = 1000 // the most that Kafka's group.share.max.size may be
)

func shareDefinitions(c GroupConfig) []ConfigDefinition {
	return []ConfigDefinition{
		beatsWithinSession(shareHeartbeat, shareSession, intSetting(shareHeartbeat, millis(c.ShareHeartbeatInterval, 5000), 10, math.MaxInt32,
			"How often members of a share group send heartbeats.")),
		beatsWithinSession(shareHeartbeat, shareSession, intSetting(shareSession, millis(c.ShareSessionTimeout, 45_000),
			millis(c.MinSessionTimeout, 6000), millis(c.MaxSessionTimeout, 1_800_000),
			"How long a member of a share group may send no heartbeat before it is removed.")),
		intSetting(shareLock, millis(c.ShareLockDuration, 30_000), 1000, 3_600_000,
			"How long a member may hold a record before it is delivered again."),
		intSetting(shareDeliveries, cmp.Or(c.ShareDeliveryLimit, 5), 1, 10_000, "How often a record is delivered before it is given up."),
		intSetting(shareLocks, cmp.Or(c.ShareMaxLocks, 2000), 1, 100_000, "How many records of a partition the members may hold at once."),
		{
			Name: shareReset, Default: "latest", Type: topicconfig.String,
			Doc: "Where a share group starts in a new partition: latest, earliest, or by_duration:PnDTnHnMnS.",
			Check: func(value string, _ func(string) string) error {
				_, err := parseReset(value, time.Time{})
				return err
			},
		},
		{
			Name: shareIsolation, Default: "read_uncommitted", Type: topicconfig.String,
			Doc: "Whether a share group gets records of open and aborted transactions: read_uncommitted or read_committed.",
			Check: func(value string, _ func(string) string) error {
				if value != "read_uncommitted" && value != "read_committed" {
					return fmt.Errorf("%q is not read_uncommitted or read_committed", value)
				}
				return nil
			},
		},
	}
}

func deadLetterDefinitions(c deadletter.Config, log *meta.Log) []ConfigDefinition {
	return []ConfigDefinition{
		{
			Name: deadLetterTopic, Type: topicconfig.String,
			Doc: "The topic that gets a record for each one that a share group rejects or gives up. Empty is none.",
			Check: func(value string, _ func(string) string) error {
				switch {
				case value == "":
					return nil
				case log.View().Level() < meta.LevelRelease0120:
					return errors.New("every node must run release 0.12.0 or later first")
				}
				return c.CheckName(value)
			},
		},
		{
			Name: deadLetterCopy, Default: "false", Type: topicconfig.Boolean,
			Doc: "Whether a dead letter has the key and the value of its record.",
			Check: func(value string, _ func(string) string) error {
				if !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false") {
					return fmt.Errorf("%q is not true or false", value)
				}
				return nil
			},
		},
	}
}

var byDuration = regexp.MustCompile(`^by_duration:p(\d+d)?(?:t(\d+h)?(\d+m)?([\d.]+s)?)?$`)

func parseReset(value string, now time.Time) (int64, error) {
	switch value {
	case "latest":
		return partition.Latest, nil
	case "earliest":
		return partition.Earliest, nil
	}
	if parts := byDuration.FindStringSubmatch(strings.ToLower(value)); parts != nil {
		if d, err := units.ParseDuration(strings.Join(parts[1:], "")); err == nil {
			return max(now.Add(-d).UnixMilli(), 0), nil
		}
	}
	return partition.Latest, fmt.Errorf("%q is not latest, earliest, or by_duration: and an ISO 8601 duration such as PT1H", value)
}

func (h *Host) shareMembership(group string) consumergroup.Settings {
	return consumergroup.Settings{
		SessionMs: h.settings.Int(group, shareSession), HeartbeatMs: h.settings.Int(group, shareHeartbeat), MaxSize: maxShareMembers,
	}
}

// ShareSettings implements sharefetch.Coordinator.
func (h *Host) ShareSettings(group string) (s sharefetch.Settings) {
	s.LockMs, s.Locks = int64(h.settings.Int(group, shareLock)), int64(h.settings.Int(group, shareLocks))
	s.Deliveries = int16(h.settings.Int(group, shareDeliveries))
	s.StartAt, _ = parseReset(h.settings.Value(group, shareReset), h.config.Env.Now()) // checked when it was set
	if h.settings.Value(group, shareIsolation) == "read_committed" {
		s.Isolation = partition.ReadCommitted
	}
	s.DeadLetters.Topic = h.settings.Value(group, deadLetterTopic)
	s.DeadLetters.CopyRecords = strings.EqualFold(h.settings.Value(group, deadLetterCopy), "true")
	return s
}
