package server

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// JavaProgram returns a command that runs one of the files in peers/, such as kafka/Tools.java, with Kafka's libraries. If the file does not
// compile, starting the command returns that error.
func (in Install) JavaProgram(file string, args ...string) *exec.Cmd {
	classes, err := in.compiled("", file)
	command := in.JavaClient("", classes, strings.TrimSuffix(filepath.Base(file), ".java"), args...)
	if err != nil {
		command.Err = err
	}
	return command
}

// CompileJava puts the classes of one of the files in peers/ into a directory, compiled against one version of Kafka's Java client.
func (in Install) CompileJava(version, file, dir string) error {
	classes, err := in.compiled(version, file)
	if err != nil {
		return err
	}
	return os.CopyFS(dir, os.DirFS(classes))
}

// compiled returns a directory with the classes of a file, which must not be changed. It stays in the cache of the peers, under a
// hash of the source, the libraries and the JDK.
func (in Install) compiled(version, file string) (string, error) {
	inputs := []byte(version)
	for _, name := range []string{in.Peer(file), in.Path("kafka.jsa.stamp"), in.Path("java-clients.stamp")} {
		content, err := os.ReadFile(name)
		if err != nil {
			return "", fmt.Errorf("server: %w", err)
		}
		inputs = append(inputs, content...)
	}
	classes := in.Path("classes", fmt.Sprintf("%s-%x", filepath.Base(file), sha256.Sum256(inputs)))
	if exists(classes) {
		return classes, nil
	}
	if err := os.MkdirAll(filepath.Dir(classes), 0o755); err != nil {
		return "", fmt.Errorf("server: %w", err)
	}
	// The tests of several packages may compile a file at once. The first rename wins, and nobody sees a part of the classes.
	building, err := os.MkdirTemp(filepath.Dir(classes), "building-")
	if err != nil {
		return "", fmt.Errorf("server: %w", err)
	}
	defer func() { _ = os.RemoveAll(building) }()
	javac := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none", "-cp", in.javaClient(version),
		"-d", building, in.Peer(file))
	if out, err := javac.CombinedOutput(); err != nil {
		return "", fmt.Errorf("server: %s with the Java client %s: %w\n%s", file, version, err, out)
	}
	if err := os.Rename(building, classes); err != nil && !exists(classes) {
		return "", fmt.Errorf("server: %w", err)
	}
	return classes, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
