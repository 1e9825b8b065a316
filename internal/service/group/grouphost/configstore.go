package grouphost

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	keyPrefix = "group-config/"
	header    = "TMGC\x01"
)

// ConfigDefinition describes a setting.
type ConfigDefinition struct {
	Name, Default, Doc string
	Type               topicconfig.Type

	// Check validates the value of this setting. inForce returns any setting's value as it would be.
	Check func(value string, inForce func(name string) string) error
}

// intSetting defines a number within bounds.
func intSetting(name string, byDefault, least, most int32, doc string) ConfigDefinition {
	return ConfigDefinition{Name: name, Default: fmt.Sprint(byDefault), Doc: doc, Type: topicconfig.Int, Check: func(value string, _ func(string) string) error {
		if n, err := strconv.ParseInt(value, 10, 32); err != nil || int32(n) < least || int32(n) > most {
			return fmt.Errorf("%q is not a number from %d to %d", value, least, most)
		}
		return nil
	}}
}

// ConfigStore keeps the settings of single groups, which administrators change with Kafka's AlterConfigs APIs. They are stored in
// the metadata log, so they may be set before a group exists and outlive it. It is safe for concurrent use, and only Alter blocks.
//
//	key    "group-config/" group id
//	value  │ "TMGC" │ version uint8 = 1 │ JSON object: setting name to text │
type ConfigStore struct {
	Meta        *meta.Log
	Definitions []ConfigDefinition
}

var _ backend.GroupConfigs = (*ConfigStore)(nil)

func decodeConfig(stored meta.KV) (map[string]string, error) {
	overrides := map[string]string{}
	if stored.Version == 0 {
		return overrides, nil
	}
	body, ok := bytes.CutPrefix(stored.Value, []byte(header))
	if !ok {
		return nil, fmt.Errorf("stored group settings begin with %.5q, not %q", stored.Value, header)
	}
	return overrides, json.Unmarshal(body, &overrides)
}

func (s *ConfigStore) inForce(overrides map[string]string, name string) string {
	if value, ok := overrides[name]; ok {
		return value
	}
	return s.Default(name)
}

// Default returns a setting's value for groups that do not set it.
func (s *ConfigStore) Default(name string) string {
	for i := range s.Definitions {
		if s.Definitions[i].Name == name {
			return s.Definitions[i].Default
		}
	}
	return ""
}

// Value returns a setting in force for a group. Stored settings that cannot be decoded yield the default here, and an error
// from Describe and Alter.
func (s *ConfigStore) Value(group, name string) string {
	var overrides map[string]string
	if stored, ok := s.Meta.View().Get(keyPrefix + group); ok {
		overrides, _ = decodeConfig(stored)
	}
	return s.inForce(overrides, name)
}

// Int is [ConfigStore.Value] for a setting defined by intSetting.
func (s *ConfigStore) Int(group, name string) int32 {
	n, _ := strconv.ParseInt(s.Value(group, name), 10, 32)
	return int32(n)
}

// Describe implements backend.GroupConfigs.
func (s *ConfigStore) Describe(group string) ([]backend.GroupConfig, error) {
	stored, _ := s.Meta.View().Get(keyPrefix + group)
	overrides, err := decodeConfig(stored)
	configs := make([]backend.GroupConfig, len(s.Definitions))
	for i, d := range s.Definitions {
		configs[i].ServerConfig = backend.ServerConfig{Name: d.Name, Value: s.inForce(overrides, d.Name), Default: d.Default, Type: d.Type, Doc: d.Doc}
		_, configs[i].Overridden = overrides[d.Name]
	}
	return configs, err
}

// Groups implements backend.GroupConfigs.
func (s *ConfigStore) Groups() (groups []string) {
	for key := range s.Meta.View().List(keyPrefix) {
		groups = append(groups, strings.TrimPrefix(key, keyPrefix))
	}
	return groups
}

// Alter implements backend.GroupConfigs.
func (s *ConfigStore) Alter(ctx context.Context, group string, validateOnly bool, change func(map[string]string) (map[string]string, error)) error {
	key := keyPrefix + group
	if len(key) > meta.MaxKeyBytes || !utf8.ValidString(key) {
		return fmt.Errorf("%w: only a group whose id is UTF-8 of at most %d bytes can have settings", backend.ErrInvalidGroupConfig, meta.MaxKeyBytes-len(keyPrefix))
	}
	for {
		if err := s.Meta.CatchUp(ctx); err != nil {
			return err
		}
		stored, _ := s.Meta.View().Get(key)
		overrides, err := decodeConfig(stored)
		if err == nil {
			overrides, err = change(overrides)
		}
		if err == nil {
			err = s.validate(overrides)
		}
		if err != nil || validateOnly {
			return err
		}
		if swapped, err := s.swap(ctx, key, stored, overrides); swapped || err != nil {
			return err
		}
	}
}

func (s *ConfigStore) swap(ctx context.Context, key string, old meta.KV, overrides map[string]string) (bool, error) {
	if len(overrides) == 0 {
		_, err := s.Meta.Do(ctx, meta.DeleteKvIfMatches{Key: key, Value: old.Value})
		if errors.Is(err, meta.Redundant) {
			return false, nil
		}
		return true, err
	}
	body, _ := json.Marshal(overrides) // strings always marshal
	result, err := s.Meta.Do(ctx, meta.CasKv{Key: key, Expected: old.Version, Value: append([]byte(header), body...)})
	return result.Swapped, err
}

func (s *ConfigStore) validate(overrides map[string]string) error {
	var names []string
	for _, d := range s.Definitions {
		names = append(names, d.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		err := errors.New("no such setting")
		if i := slices.Index(names, name); i >= 0 {
			err = s.Definitions[i].Check(overrides[name], func(name string) string { return s.inForce(overrides, name) })
		} else if similar := nearest.Name(name, names); similar != "" {
			err = fmt.Errorf("%w; did you mean %s?", err, similar)
		}
		if err != nil {
			return fmt.Errorf("%w: %s: %w", backend.ErrInvalidGroupConfig, name, err)
		}
	}
	return nil
}
