package server

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Install locates the peers that setup.sh installed.
type Install struct {
	cache  string
	module string // the directory of this module
}

// Located returns the locations of the peers, installed or not. It is enough for tidemark alone.
func Located() (Install, error) {
	// runtime.Caller gives no usable path in a build with -trimpath.
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/tidemark-io/tidemark").Output()
	if err != nil {
		return Install{}, fmt.Errorf("server: run this from inside the repository: go list: %w", err)
	}
	in := Install{module: filepath.Join(strings.TrimSpace(string(dir)), "interop")}
	if in.cache = os.Getenv("INTEROP_CACHE"); in.cache == "" {
		in.cache = filepath.Join(cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(os.Getenv("HOME"), ".cache")), "tidemark-interop")
	}
	return in, nil
}

// Installed returns the installed peers. It fails, naming the command to run, if they are missing: a missing peer is
// never a reason to skip.
func Installed() (Install, error) {
	in, err := Located()
	if err != nil {
		return Install{}, err
	}
	return in, in.check()
}

// check returns an error unless all peers are installed.
func (in Install) check() error {
	setup := filepath.Join(in.module, "setup.sh")
	for _, peer := range []string{
		"kafka", "java-clients", "venv", "kafkajs", "kafkajs-older", "older", "seaweedfs",
	} {
		if _, err := os.Stat(filepath.Join(in.cache, peer+".stamp")); err != nil {
			return fmt.Errorf("server: the peers are not installed, run %s: %w", setup, err)
		}
	}
	if _, err := exec.LookPath("kcat"); err != nil {
		return fmt.Errorf("server: kcat is not installed, run %s: %w", setup, err)
	}
	return nil
}

// Java returns a command that runs a main class of Apache Kafka or of its tools in a small JVM.
func (in Install) Java(class string, args ...string) *exec.Cmd {
	return in.java(in.kafkaJVM(), class, args)
}

func (in Install) java(jvm []string, class string, args []string) *exec.Cmd {
	return exec.Command("java", slices.Concat(jvm, []string{"-cp", filepath.Join(in.cache, "kafka", "*"), class}, args)...)
}

// smallJVM is for programs that come and go. Without the last two options, it warns of what Kafka and its codecs call.
var smallJVM = []string{
	"-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
}

// kafkaJVM is smallJVM with the archive of classes that setup.sh made. The class path must begin with Kafka's libraries.
func (in Install) kafkaJVM() []string {
	return slices.Concat(smallJVM, []string{"-XX:SharedArchiveFile=" + in.Path("kafka.jsa"), "-Xlog:cds*=off"})
}

// JavaClients returns the versions of Kafka's Java client that are installed separately, in the order of
// kafka/clients.txt: oldest first.
func (in Install) JavaClients() ([]string, error) {
	versions, err := os.ReadFile(filepath.Join(in.module, "kafka", "clients.txt"))
	return strings.Fields(string(versions)), err
}

// JavaClient returns a command that runs a class of a directory with one version of Kafka's Java client, or with that of
// the broker and the tools if the version is empty.
func (in Install) JavaClient(version, classes, class string, args ...string) *exec.Cmd {
	jvm := smallJVM
	if version == "" {
		jvm = in.kafkaJVM()
	}
	path := in.javaClient(version) + string(filepath.ListSeparator) + classes
	return exec.Command("java", slices.Concat(jvm, []string{"-cp", path, class}, args)...)
}

func (in Install) javaClient(version string) string {
	if version == "" {
		return filepath.Join(in.cache, "kafka", "*")
	}
	return filepath.Join(in.cache, "java-clients", version, "*")
}

// Python returns a command that runs one of the scripts in peers/ with the clients from PyPI.
func (in Install) Python(script string, args ...string) *exec.Cmd {
	return in.PythonIn("venv", script, args...)
}

// OlderPython is [Install.Python] with older clients, which `setup.sh peers older` installs.
func (in Install) OlderPython(script string, args ...string) *exec.Cmd {
	return in.PythonIn("venv-older", script, args...)
}

// LakePython is [Install.Python] with the engines that read Iceberg. Its DuckDB is too old for db.sql and for workers.
func (in Install) LakePython(script string, args ...string) *exec.Cmd {
	return in.PythonIn("venv-lake", script, args...)
}

// OldestDuckDBPython is [Install.Python] with the oldest DuckDB that the package accepts, its extension for Iceberg, and PyIceberg.
func (in Install) OldestDuckDBPython(script string, args ...string) *exec.Cmd {
	return in.PythonIn("venv-duckdb-oldest", script, args...)
}

// SparkPython is [Install.Python] with Spark, which `setup.sh peers spark` installs.
func (in Install) SparkPython(script string, args ...string) *exec.Cmd {
	command := in.PythonIn("venv-spark", script, args...)
	command.Env = append(command.Environ(), "JAVA_HOME="+in.Path("java-spark", "lib", "jvm"))
	return command
}

// SupersetPython is [Install.Python] with Superset, which `setup.sh peers superset` installs.
func (in Install) SupersetPython(script string, args ...string) *exec.Cmd {
	return in.PythonIn("venv-superset", script, args...)
}

// Path returns where setup.sh has put a directory or file.
func (in Install) Path(elements ...string) string {
	return filepath.Join(append([]string{in.cache}, elements...)...)
}

// PythonIn is [Install.Python] in any virtual environment that setup.sh installs.
func (in Install) PythonIn(venv, script string, args ...string) *exec.Cmd {
	return exec.Command(in.Path(venv, "bin", "python"), append([]string{"-B", in.Peer("run.py"), script}, args...)...)
}

// Node returns a command that runs one of the scripts in peers/ with kafkajs.
func (in Install) Node(script string, args ...string) *exec.Cmd {
	return in.node("kafkajs", script, args)
}

// OlderNode is [Install.Node] with an older kafkajs.
func (in Install) OlderNode(script string, args ...string) *exec.Cmd {
	return in.node("kafkajs-older", script, args)
}

func (in Install) node(packages, script string, args []string) *exec.Cmd {
	command := exec.Command("node", append([]string{filepath.Join(in.module, "peers", script)}, args...)...)
	command.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(in.cache, packages, "node_modules"))
	return command
}

// OlderGo returns a command that runs one of the older clients for Go; see interop/peers/older/go.
func (in Install) OlderGo(client string, args ...string) *exec.Cmd {
	return exec.Command(filepath.Join(in.cache, "older", "older"), append([]string{client}, args...)...)
}

// Root returns the directory of the tree around this module.
func (in Install) Root() string { return filepath.Dir(in.module) }

// Peer returns the path of a file in peers/.
func (in Install) Peer(file string) string { return filepath.Join(in.module, "peers", file) }
