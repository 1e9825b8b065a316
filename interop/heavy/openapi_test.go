//go:build peers

package heavy

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGeneratedRequestsGetTheAnswersThatTheDescriptionGives(t *testing.T) {
	url := "http://" + startTidemark(t, "--sql=false").HTTPAddr()
	command := exec.Command(install.Path("venv-schemathesis", "bin", "schemathesis"), "run", url+"/v0/openapi.json", "--url", url, "--max-examples", "50",
		"--phases", "coverage,fuzzing", "--checks", "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance")
	command.Dir = t.TempDir()
	out, err := command.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
