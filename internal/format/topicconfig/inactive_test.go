package topicconfig_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

func TestATopicIsWarnedOfItsOwnInactiveSettings(t *testing.T) {
	c, err := topicconfig.Parse(map[string]string{
		"cleanup.policy": "compact", "retention.ms": "1", "min.compaction.lag.ms": "1", "local.retention.ms": "1",
		"delivery.mode": "immediate", "delivery.max.delay.ms": "1", "preallocate": "true",
	})
	require.NoError(t, err)
	require.Equal(t, []string{
		"delivery.max.delay.ms is inactive: delivery.mode is not scheduled",
		"local.retention.ms is inactive: remote.storage.enable is false",
		"retention.ms is inactive: cleanup.policy does not include delete",
	}, c.Warnings())
	c.Storage = topicconfig.StorageObject
	require.Equal(t, "the topic is not stored on local disk", c.Inactive("preallocate"))
}

// A setting fills a field, and one whose field no code reads can have no effect. The tests of each feature show the effects.
func TestASettingThatNothingReadsIsListedAsInactive(t *testing.T) {
	var code bytes.Buffer
	require.NoError(t, filepath.WalkDir("../../..", func(name string, d fs.DirEntry, err error) error {
		if err == nil && slices.Contains([]string{"topicconfig", "interop", ".git"}, d.Name()) && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := os.ReadFile(name)
		code.Write(text)
		return err
	}))
	var unread []string
	var audit func(reflect.Type)
	audit = func(settings reflect.Type) {
		for field := range settings.Fields() {
			if field.Type.Kind() == reflect.Struct {
				audit(field.Type)
			} else if field.IsExported() && !regexp.MustCompile(`\.`+field.Name+`\b`).Match(code.Bytes()) {
				unread = append(unread, field.Name)
			}
		}
	}
	audit(reflect.TypeFor[topicconfig.Config]())
	require.Empty(t, unread, "use the setting, or list it in inactive.go and here")
}
