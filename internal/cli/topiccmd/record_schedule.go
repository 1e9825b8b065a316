package topiccmd

import (
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// parseDeliveryTime reads --deliver-at: a time, or a delay such as +10m.
func parseDeliveryTime(text string, now time.Time) (time.Time, error) {
	if at, err := units.ParseTime(text, now); !errors.Is(err, units.ErrNotATime) {
		return at, err
	}
	delay, err := units.ParseDuration(strings.TrimPrefix(text, "+"))
	if err != nil || strings.Trim(text, "+-0123456789") == "" { // a delay needs its unit
		return time.Time{}, errors.New("expected a delay or a time, such as +10m, 08:00Z or 2026-01-31T08:00+0100")
	}
	return now.Add(delay), nil
}

// schedule gives the records the timestamp of --deliver-at. It refuses a topic that would deliver them at once.
func (f *produceFlags) schedule(c *cobra.Command, kc *kgo.Client, topic string, records iter.Seq2[inputRecord, error]) (iter.Seq2[inputRecord, error], error) {
	if !c.Flags().Changed("deliver-at") {
		return records, nil
	}
	now := time.Now()
	at, err := parseDeliveryTime(f.deliverAt, now)
	if err != nil {
		return nil, cli.Usagef(c, "--deliver-at %q: %v", f.deliverAt, err)
	}
	if at.Before(now) {
		cli.Warnf(c, "%s has passed, so the records are due at once", at.Format(time.RFC3339))
	}
	described, err := kadm.NewClient(kc).DescribeTopicConfigs(c.Context(), topic)
	var settings kadm.ResourceConfig
	if err == nil {
		settings, err = described.On(topic, func(r *kadm.ResourceConfig) error { return r.Err })
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // a producer needs no right to read settings
		cli.Warnf(c, "not authorized to check that the topic has delivery.mode=scheduled")
	} else if err != nil {
		return nil, kclient.Explain("topic", topic, err)
	} else if err := checkSchedule(settings, at.Sub(now)); err != nil {
		return nil, err
	}
	return func(yield func(inputRecord, error) bool) {
		for r, err := range records {
			if err == nil {
				r.Timestamp = at
			}
			if !yield(r, err) {
				return
			}
		}
	}, nil
}

func checkSchedule(topic kadm.ResourceConfig, delay time.Duration) error {
	values := map[string]string{}
	for _, s := range topic.Configs {
		values[s.Key] = s.MaybeValue()
	}
	if values["delivery.mode"] != string(topicconfig.DeliveryScheduled) {
		return fmt.Errorf("topic %q delivers records at once; --deliver-at needs its setting delivery.mode=scheduled", topic.Name)
	}
	if limit, err := strconv.ParseInt(values["delivery.max.delay.ms"], 10, 64); err == nil && limit >= 0 && delay.Milliseconds() > limit {
		return fmt.Errorf("--deliver-at is %v ahead, and topic %q has delivery.max.delay.ms=%d", delay.Round(time.Second), topic.Name, limit)
	}
	return nil
}
