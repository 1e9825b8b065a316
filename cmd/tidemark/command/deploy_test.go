package command

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

func repositoryFile(t *testing.T, name string) []byte {
	text, err := os.ReadFile("../../../" + name)
	require.NoError(t, err)
	return text
}

// containerConfig returns the settings of a server that is run from the image with these arguments and further variables.
func containerConfig(t *testing.T, args []string, env map[string]string) string {
	_, image, _ := bytes.Cut(repositoryFile(t, "Dockerfile"), []byte("\nFROM scratch"))
	for _, variable := range regexp.MustCompile(`(TIDEMARK_\w+)=(\S+)`).FindAllStringSubmatch(string(image), -1) {
		t.Setenv(variable[1], variable[2])
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	require.Equal(t, "serve", args[0])
	got := tidemark(t, "", append([]string{"config"}, args[1:]...)...)
	require.Equal(t, ExitOK, got.Code, got.Err)
	require.Empty(t, got.Err, "no warnings")
	return got.Out
}

func TestComposeNodesAdvertiseTheirNamesAndPublishedPorts(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Command     string
			Environment map[string]string
			Ports       []string
		}
	}
	require.NoError(t, yaml.Unmarshal(repositoryFile(t, "deploy/compose.yaml"), &file))
	for _, id := range []string{"1", "2", "3"} {
		node := file.Services["node"+id]
		settings := containerConfig(t, strings.Fields(node.Command), node.Environment)
		published := strings.Split(node.Ports[0], ":")
		require.Regexp(t, `(?m)^insecure-listen +true `, settings)
		require.Regexp(t, `(?m)^node.id +`+id+` `, settings)
		require.Regexp(t, `(?m)^kafka-listen +0.0.0.0:9092,0.0.0.0:`+published[2]+` `, settings)
		require.Regexp(t, `(?m)^kafka-advertise +node`+id+`:9092,localhost:`+published[1]+` `, settings)
		require.Regexp(t, `(?m)^flight-advertise +node`+id+`:9123 `, settings)
		require.Contains(t, node.Ports, "127.0.0.1:"+id+"9123:9123")
	}
}
