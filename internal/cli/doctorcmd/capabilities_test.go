package doctorcmd

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

func TestTheDoctorSaysWhatAFileSystemLacks(t *testing.T) {
	refusing := func(kind faultfs.Kind, err error) Finding {
		return examineCapabilities(faultfs.New(vfs.OS(), func(op faultfs.Op) faultfs.Fault {
			if op.Kind == kind {
				return faultfs.Fault{Err: err}
			}
			return faultfs.Fault{}
		}), t.TempDir())
	}
	withoutLinks := refusing(faultfs.OpLink, syscall.EPERM)
	require.Equal(t, StatusOK, withoutLinks.Status)
	require.Contains(t, withoutLinks.Detail, "no hard links")
	require.Equal(t, StatusFail, refusing(faultfs.OpLock, syscall.ENOLCK).Status)
	require.Equal(t, StatusWarn, judgeSpace(0, 0).Status)
}
