package console

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// reset moves a group in one topic. To is start, end, offset, time or shift with Value, or exact with Offsets, which applies
// a preview as it was shown although the log has grown since.
type reset struct {
	Topic     string          `json:"topic"`
	Partition *int32          `json:"partition"`
	To        string          `json:"to"`
	Value     int64           `json:"value"`
	Offsets   map[int32]int64 `json:"offsets"`
}

type move struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"`
	End       int64 `json:"end"`
	// ResetEffect is nil if the coordinator of a share group does not tell it.
	*shareapi.ResetEffect
}

// resetGroup only previews unless the call is confirmed.
func (r *request) resetGroup() (any, error) {
	var body reset
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if err := on(auth.Topic, auth.Read)(r.session, body.Topic); err != nil {
		return nil, err
	}
	g, err := r.group()
	if err != nil {
		return nil, err
	}
	moves, err := r.planReset(g, body)
	if err != nil || !r.query.Has("confirm") {
		return object{"moves": moves, "applied": false}, err
	}
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	if g.Members > 0 {
		return nil, refusal(http.StatusConflict, "the group has active members, which would overwrite the offsets; stop them first")
	}
	var offsets kadm.Offsets
	for _, m := range moves {
		offsets.AddOffset(body.Topic, m.Partition, m.To, -1)
	}
	r.audit("reset group", fmt.Sprintf("%d partitions of %s to %s", len(moves), body.Topic, body.To))
	if g.Type == "share" {
		altered, alterErr := r.admin.AlterShareGroupOffsets(r.ctx, r.name, offsets)
		err = cmp.Or(alterErr, altered.Error())
	} else {
		err = r.admin.CommitAllOffsets(r.ctx, r.name, offsets)
	}
	if err != nil {
		return nil, err
	}
	return object{"moves": moves, "applied": true}, nil
}

// planReset keeps every target within its partition's log. A shift leaves out a partition without a commit, unless it is the
// one that was asked for.
func (r *request) planReset(g *group, body reset) (moves []move, _ error) {
	topic, err := r.topic(body.Topic)
	if err != nil {
		return nil, err
	}
	if body.Value < 0 && body.To != "shift" {
		return nil, invalid("an offset or time cannot be negative")
	}
	var timed kadm.ListedOffsets
	if body.To == "time" {
		if timed, err = r.admin.ListOffsetsAfterMilli(r.ctx, body.Value, body.Topic); err != nil || timed.Error() != nil {
			return nil, cmp.Or(err, timed.Error())
		}
	}
	var progress shareapi.GroupProgress
	if g.Type == "share" {
		if progress, err = shareapi.FetchProgress(r.ctx, r.kafka, g.Name); err != nil {
			return nil, err
		}
	}
	for _, p := range r.summarize(kadm.TopicDetails{body.Topic: topic})[0].states {
		from := g.position(body.Topic, p.Partition).Committed
		origin := from
		if from < 0 {
			origin = p.Start
		}
		exact, listed := body.Offsets[p.Partition]
		to, known := map[string]int64{
			"start": p.Start, "end": p.End, "offset": body.Value, "shift": origin + min(body.Value, p.End), "exact": exact,
			"time": offsetOf(timed, body.Topic, p.Partition),
		}[body.To]
		switch {
		case !known:
			return nil, invalid("to is start, end, offset, time, shift or exact, not %q", body.To)
		case body.Partition != nil && *body.Partition != p.Partition, body.To == "exact" && !listed:
		case body.To == "shift" && from < 0 && body.Partition == nil:
		case p.Start < 0 || p.End < 0:
			return nil, refusal(http.StatusServiceUnavailable, "partition %d is offline", p.Partition)
		default:
			m := move{Partition: p.Partition, From: from, To: min(max(to, p.Start), p.End), End: p.End}
			m.ResetEffect = new(shareapi.Progress{Next: from}.EffectOfReset(m.To, p.Start))
			if g.Type == "share" {
				m.ResetEffect = progress.EffectOfReset(body.Topic, p.Partition, from, m.To, p.Start)
			}
			moves = append(moves, m)
		}
	}
	if len(moves) == 0 && body.To == "shift" && body.Partition == nil {
		return nil, invalid("the group has no committed offset in %s to move from; choose a partition, or another place", body.Topic)
	}
	if len(moves) == 0 || (body.To == "exact" && len(moves) < len(body.Offsets)) {
		return nil, invalid("%s has no such partition", body.Topic)
	}
	return moves, nil
}
