package sqlsession

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnyErrorAfterACancelOrTimeoutHasItsCodeAndKeepsItsOutcome(t *testing.T) {
	for message, want := range map[string]string{
		"context canceled. No row was stored":      errTimeout.Error() + ". No row was stored",
		errTimeout.Error() + ". No row was stored": errTimeout.Error() + ". No row was stored",
		"the SQL worker ended. No row was stored":  errTimeout.Error() + ": the SQL worker ended. No row was stored",
	} {
		failed := errors.New(message)
		err := withCause(failed, errTimeout)
		require.Equal(t, []string{"57014", want}, []string{ErrorOf(err).Code, ErrorOf(err).Message})
		require.ErrorIs(t, err, failed)
		require.Equal(t, failed, withCause(failed, nil))
		require.Equal(t, failed, withCause(failed, context.Canceled))
	}
}
