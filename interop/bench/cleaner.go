package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// cleanerRates times one compaction of the same records on each server, after a smaller one that warms Kafka's compiler.
func cleanerRates(ctx context.Context, o options, variants []*variant) (string, error) {
	const valueBytes = 100
	variants = slices.DeleteFunc(slices.Clone(variants), func(v *variant) bool { return !v.stores() || len(v.topicConfigs) > 0 })
	passes := map[*variant][]phase{} // whose records are bytes
	for round := range o.rounds + 1 {
		for _, v := range variants {
			topic, size := fmt.Sprint("cleaner-", round), o.backlog<<20
			if round == 0 {
				size /= 4
			}
			_, err := fillBacklog(ctx, v, topic, 1, size, valueBytes)
			if err := errors.Join(err, quiesce(ctx, v.server.DataDir())); err != nil {
				return "", err
			}
			pass, err := clocked(v, func() (int64, error) { return size, compactTopic(ctx, v, topic) })
			if err := errors.Join(err, deleteTopic(ctx, v, topic)); err != nil {
				return "", err
			}
			if round > 0 {
				passes[v] = append(passes[v], pass)
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Compaction: one pass over %d MiB in the page cache; values of %d B, ten to a key in random order, uncompressed batches "+
		"of 16 KiB; from the change of `cleanup.policy` until the cleaner's checkpoint.\n\n"+
		"| server | MB/s | CPU, s | peak memory of the process, MiB |\n|---|---:|---:|---:|\n", o.backlog, valueBytes)
	for _, v := range variants {
		speed := spreadOf(passes[v], func(p phase) float64 { return p.perSecond() / 1e6 })
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", v.title, speed.format("%.0f"),
			spreadOf(passes[v], func(p phase) float64 { return p.serverCPU.Seconds() }).format("%.2f"),
			spreadOf(passes[v], phase.peakMiB).format("%.0f"))
	}
	return b.String(), nil
}

// compactTopic turns compaction on and waits for the first pass.
func compactTopic(ctx context.Context, v *variant, topic string) error {
	if err := setTopic(ctx, v, topic, "cleanup.policy", "compact"); err != nil {
		return err
	}
	return await(ctx, "compaction", func() (bool, error) { return v.server.CleanBelow(topic, 0) > 0, nil })
}
