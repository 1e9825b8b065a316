package backend

import (
	"context"
	"errors"
)

// GroupConfigs is the settings of single groups. All methods are safe for concurrent use.
type GroupConfigs interface {
	// Describe returns every setting of a group, whether or not the group exists.
	Describe(group string) ([]GroupConfig, error)

	// Groups returns the groups that have overrides, sorted.
	Groups() []string

	// Alter durably replaces a group's overrides by what change makes of them; change may be called again after a
	// concurrent alteration. Invalid results match [ErrInvalidGroupConfig].
	Alter(ctx context.Context, group string, validateOnly bool, change func(overrides map[string]string) (map[string]string, error)) error
}

// GroupConfig is one setting of a group.
type GroupConfig struct {
	ServerConfig
	Overridden bool
}

// ErrInvalidGroupConfig says that a group cannot have a setting or a value.
var ErrInvalidGroupConfig = errors.New("invalid group setting")
