package campanile_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// Builds the programs of the documentation in modules of their own, as a user does, and runs them.
func TestProgramsOfTheDocumentationRunUntilSIGTERM(t *testing.T) {
	sdk, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	for name, example := range map[string]struct{ page, heading string }{
		"README.md":  {"README.md", ""},
		"web server": {"README.md", "## Run jobs in a web server"},
		"sdks.md":    {"../../../docs/guides/sdks.md", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t)
			text, err := os.ReadFile(example.page)
			if err != nil {
				t.Fatal(err)
			}
			_, section, _ := strings.Cut(string(text), example.heading)
			_, program, _ := strings.Cut(section, "```go\npackage main\n")
			program, _, _ = strings.Cut(program, "```")
			// The pages can have the path of a release, and the source tree has another name.
			program = regexp.MustCompile(`"\S+/deploy/sdk/go"`).ReplaceAllString(program, `"example.com/campanile"`)
			folder := t.TempDir()
			if err := os.WriteFile(filepath.Join(folder, "main.go"), []byte("package main\n"+program), 0o644); err != nil {
				t.Fatal(err)
			}
			for _, arguments := range [][]string{
				{"mod", "init", "quickstart"},
				{"mod", "edit", "-replace", "example.com/campanile=" + sdk},
				{"mod", "tidy"},
				{"build"},
			} {
				command := exec.Command("go", arguments...)
				command.Dir = folder
				if output, err := command.CombinedOutput(); err != nil {
					t.Fatalf("go %v: %v\n%s", arguments, err, output)
				}
			}

			ctx, stop := context.WithTimeout(context.Background(), patience)
			defer stop()
			process := exec.CommandContext(ctx, filepath.Join(folder, "quickstart"))
			process.Env = append(os.Environ(), "CAMPANILE_ENDPOINT="+n.Endpoints[0], "CAMPANILE_TOKEN_FILE=", "LISTEN=127.0.0.1:0")
			log, err := process.StderrPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := process.Start(); err != nil {
				t.Fatal(err)
			}
			for lines := bufio.NewScanner(log); lines.Scan(); {
				if strings.Contains(lines.Text(), "outcome=succeeded") {
					process.Process.Signal(syscall.SIGTERM)
					break
				}
			}
			if err := process.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}
