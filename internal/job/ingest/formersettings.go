package ingest

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxFormerSettings bounds how often a replay decodes the topic.
const maxFormerSettings = 16

// formerSettings lets a replay find the keys of the records that were stored before the settings changed. It needs
// [meta.LevelRelease0120].
type formerSettings struct {
	// Keys has distinct values, the oldest first.
	Keys []keySettings `json:"keys"`
	// ForgottenMs is when the latest of any others was dropped from Keys, in ms since 1970, or 0.
	ForgottenMs int64 `json:"forgotten_ms,omitempty"`
}

// keySettings are those on which it depends which keys a record changes.
type keySettings struct {
	Format     string                     `json:"format,omitempty"`
	Subject    string                     `json:"subject,omitempty"`
	Include    []string                   `json:"include,omitempty"`
	Exclude    []string                   `json:"exclude,omitempty"`
	Columns    []protocol.IngestionColumn `json:"columns,omitempty"`
	Where      string                     `json:"where,omitempty"`
	KeyColumns []string                   `json:"key_columns,omitempty"`
	Epoch      string                     `json:"epoch,omitempty"`
	Strict     bool                       `json:"strict,omitempty"`
	PrimaryKey []string                   `json:"primary_key,omitempty"`
}

func keySettingsOf(spec protocol.IngestionSpec) keySettings {
	return keySettings{
		Format: spec.Format, Subject: spec.Subject, Include: spec.Include, Exclude: spec.Exclude, Columns: spec.Columns, Where: spec.Where,
		KeyColumns: spec.KeyColumns, Epoch: spec.Epoch, Strict: spec.Strict || spec.OnError == protocol.OnErrorPause, PrimaryKey: spec.Options.PrimaryKey,
	}
}

func (k keySettings) equal(other keySettings) bool {
	return bytes.Equal(jobrecord.Encode(k), jobrecord.Encode(other))
}

// spec returns settings that convert the records of a definition to the primary key alone.
func (k keySettings) spec(d *definition) protocol.IngestionSpec {
	return protocol.IngestionSpec{
		Name: d.Name, Topic: d.Topic, Table: d.Table, Schema: d.Schema, IgnoreExtra: true,
		Format: k.Format, Subject: k.Subject, Include: k.Include, Exclude: k.Exclude, Columns: k.Columns, Where: k.Where,
		KeyColumns: k.KeyColumns, Epoch: k.Epoch, Strict: k.Strict, Options: protocol.Options{PrimaryKey: k.PrimaryKey},
	}
}

// beginKeepingSettings marks a definition that is about to be stored, once no node would change it without keeping its settings.
func (ds *definitions) beginKeepingSettings(d *definition) {
	if d.SettingsSinceMs == 0 && ds.o.Meta.View().Level() >= meta.LevelRelease0120 {
		d.SettingsSinceMs = ds.o.Now().UnixMilli()
	}
}

// noteKeepingSettings is [definitions.beginKeepingSettings] for a definition that has not changed since an upgrade.
func (ds *definitions) noteKeepingSettings(d *definition, p *progress) {
	if d.SettingsSinceMs == 0 && p.SettingsSinceMs == 0 && ds.o.Meta.View().Level() >= meta.LevelRelease0120 {
		p.SettingsSinceMs = ds.o.Now().UnixMilli()
	}
}

// unrecordedUntilMs returns the time before which the settings may have changed without a record of that.
func (d *definition) unrecordedUntilMs(p progress) int64 {
	return cmp.Or(p.SettingsSinceMs, d.SettingsSinceMs, math.MaxInt64)
}

// rememberSettings notes that the definition's table may have rows that were stored under some settings. It reports whether a
// replay will know them.
func (ds *definitions) rememberSettings(d *definition, former protocol.IngestionSpec) bool {
	earlier, present := keySettingsOf(former), keySettingsOf(d.IngestionSpec)
	if d.TableID == 0 || earlier.equal(present) {
		return true
	}
	if ds.o.Meta.View().Level() < meta.LevelRelease0120 {
		return false
	}
	var all formerSettings
	if d.FormerSettings != nil {
		all = *d.FormerSettings
	}
	all.Keys = slices.DeleteFunc(slices.Clone(all.Keys), func(k keySettings) bool { return k.equal(earlier) || k.equal(present) })
	all.Keys = append(all.Keys, earlier)
	if len(all.Keys) > maxFormerSettings {
		all.Keys = lastOf(all.Keys, maxFormerSettings)
		all.ForgottenMs = ds.o.Now().UnixMilli()
	}
	d.FormerSettings = &all
	return true
}

// checkNoErrorsToOrder refuses a change of the settings that cannot be remembered, if a replay would need the former ones.
func (s *Service) checkNoErrorsToOrder(d *definition) error {
	p, err := s.progresses.of(d)
	if t := s.definitions.tableOf(d); err != nil || t == nil || !t.Keyed() || p.Errors == 0 {
		return err
	}
	return tableservice.Errorf(tableservice.Precondition, "ingestion %q has rejected records, and a replay after this change could replace newer rows; "+
		"repeat it once every node runs release 0.12.0", d.Name)
}

// KeyConverters implements [replay.Ingestion].
func (p replayer) KeyConverters(table *tablecatalog.Table) []*convert.Converter {
	d, w := p.run.def, p.run.worker
	all := []keySettings{keySettingsOf(d.IngestionSpec)}
	if d.FormerSettings != nil {
		all = append(all, d.FormerSettings.Keys...)
	}
	converters := make([]*convert.Converter, len(all))
	for i, settings := range all {
		converters[i] = convert.New(settings.spec(d), w.schemas(), p.run.roundBytes)
		converters[i].SetTableOptions(table.Options)
		converters[i].SetFormerNames(w.fixedNames(table))
	}
	converters[0].UseKeyEvidence(new(w.tracker.keyEvidence())) // the others learn from the records that they see
	return converters
}
