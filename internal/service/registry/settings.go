package registry

import (
	"cmp"
	"context"

	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// Global stands in place of a subject for the settings of the whole registry.
const Global = ""

// Mode says which changes a subject takes.
type Mode string

// The modes.
const (
	ReadWrite        Mode = "READWRITE"
	ReadOnly         Mode = "READONLY"
	ReadOnlyOverride Mode = "READONLY_OVERRIDE" // globally, whatever the subjects' modes are
	Import           Mode = "IMPORT"            // registrations bring their ids
)

// Settings are the settings of a subject or of the registry. A zero field is not set.
type Settings struct {
	Compatibility compat.Level `json:"compatibility,omitempty"`
	Normalize     *bool        `json:"normalize,omitempty"`
	Mode          Mode         `json:"mode,omitempty"`
}

// Own returns what a subject sets itself.
func (s *State) Own(subject string) Settings { return s.subjects[subject].Settings }

// Effective returns the settings that apply to a subject. All fields are set.
func (s *State) Effective(subject string) Settings {
	own, global := s.Own(subject), s.Own(Global)
	if global.Mode == ReadOnlyOverride {
		own.Mode = ReadOnlyOverride
	}
	return Settings{
		Compatibility: cmp.Or(own.Compatibility, global.Compatibility, compat.Backward),
		Normalize:     cmp.Or(own.Normalize, global.Normalize, new(false)),
		Mode:          cmp.Or(own.Mode, global.Mode, ReadWrite),
	}
}

func (s *State) checkWritable(subject string) error {
	if mode := s.Effective(subject).Mode; mode == ReadOnly || mode == ReadOnlyOverride {
		return wire.Errorf(wire.NotPermitted, "Subject %s is in read-only mode", cmp.Or(subject, "(all)"))
	}
	return nil
}

// SetConfig sets the level of compatibility and normalisation. A zero argument leaves its setting.
func (r *Registry) SetConfig(ctx context.Context, subject string, level compat.Level, normalize *bool) error {
	if level != "" && !level.Valid() {
		return wire.Errorf(wire.InvalidCompatibility, "Invalid compatibility level %q. Valid values are %v", level, compat.Levels())
	}
	return r.changeSettings(ctx, subject, func(s *State, own *Settings) error {
		own.Compatibility = cmp.Or(level, own.Compatibility)
		own.Normalize = cmp.Or(normalize, own.Normalize)
		return s.checkWritable(subject)
	})
}

// DeleteConfig unsets what [Registry.SetConfig] sets, and returns the settings that applied before.
func (r *Registry) DeleteConfig(ctx context.Context, subject string) (before Settings, err error) {
	err = r.changeSettings(ctx, subject, func(s *State, own *Settings) error {
		if subject != Global && own.Compatibility == "" && own.Normalize == nil {
			return wire.Errorf(wire.SubjectNotFound, "Subject '%s' not found.", subject)
		}
		before = s.Effective(subject)
		*own = Settings{Mode: own.Mode}
		return s.checkWritable(subject)
	})
	return before, err
}

// SetMode sets a mode. Import mode needs force where there are versions already.
func (r *Registry) SetMode(ctx context.Context, subject string, mode Mode, force bool) error {
	if mode != ReadWrite && mode != ReadOnly && mode != ReadOnlyOverride && mode != Import {
		return wire.Errorf(wire.InvalidMode, "Invalid mode %q. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT", mode)
	}
	return r.changeSettings(ctx, subject, func(s *State, own *Settings) error {
		used := len(s.entries(subject, false)) > 0 || (subject == Global && len(s.Subjects(false)) > 0)
		if mode == Import && s.Effective(subject).Mode != Import && used && !force {
			return wire.Errorf(wire.NotPermitted, "Cannot import since found existing subjects; add force=true")
		}
		own.Mode = mode
		return nil
	})
}

// DeleteMode unsets a mode, and returns the one that applied before.
func (r *Registry) DeleteMode(ctx context.Context, subject string) (before Mode, err error) {
	err = r.changeSettings(ctx, subject, func(s *State, own *Settings) error {
		if subject != Global && own.Mode == "" {
			return wire.Errorf(wire.SubjectNotFound, "Subject '%s' not found.", subject)
		}
		before = s.Effective(subject).Mode
		own.Mode = ""
		return nil
	})
	return before, err
}

func (r *Registry) changeSettings(ctx context.Context, subject string, edit func(s *State, own *Settings) error) error {
	if err := checkSubject(subject); err != nil && subject != Global {
		return err
	}
	return r.change(ctx, func(_ context.Context, s *State) ([]write, error) {
		record, exists := s.subjects[subject]
		if err := s.checkCapacity(); err != nil && !exists {
			return nil, err
		}
		if err := edit(s, &record.Settings); err != nil {
			return nil, err
		}
		return []write{newWrite(subjectPrefix+subject, record)}, nil
	})
}
