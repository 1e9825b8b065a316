package server

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// UsesMinIO reports whether INTEROP_S3 asks for MinIO, which `setup.sh peers minio` installs.
func UsesMinIO() bool { return os.Getenv("INTEROP_S3") == "minio" }

// NewS3 is [NewSeaweed] for tests that need only S3 itself, and prepares MinIO instead if [UsesMinIO]. [MakeSeaweedBucket],
// [SeaweedClient] and [SeaweedAdmin] work with both servers.
func NewS3(in Install, dir string) (*Server, error) {
	if UsesMinIO() {
		return newMinIO(in, dir)
	}
	if name := os.Getenv("INTEROP_S3"); name != "" {
		return nil, fmt.Errorf("server: INTEROP_S3 is %q, want minio or nothing", name)
	}
	return NewSeaweed(in, dir)
}

func newMinIO(in Install, dir string) (*Server, error) {
	program := filepath.Join(in.cache, "minio", "bin", "minio")
	if _, err := os.Stat(program); err != nil {
		return nil, fmt.Errorf("server: MinIO is not installed, run interop/setup.sh peers minio: %w", err)
	}
	addr, err := FreeAddr()
	if err != nil {
		return nil, fmt.Errorf("minio: %w", err)
	}
	data := filepath.Join(dir, "data")
	user := SeaweedClient()
	// Nothing is inherited, so that no setting of this machine makes it call another host.
	env := []string{
		"HOME=" + dir,
		"MINIO_ROOT_USER=" + user.AccessKey,
		"MINIO_ROOT_PASSWORD=" + user.SecretKey,
		"MINIO_UPDATE=off",
		"MINIO_CALLHOME_ENABLE=off",
		"MINIO_BROWSER=off",
	}
	return &Server{
		name: "minio", addr: addr, dataDir: data, ask: answersHTTP("http://" + addr + "/minio/health/cluster"),
		command: func() *exec.Cmd {
			command := exec.Command(program, "server", "--quiet", "--address", addr, "--certs-dir", filepath.Join(dir, "certs"), data)
			command.Env = env
			return command
		},
	}, nil
}
