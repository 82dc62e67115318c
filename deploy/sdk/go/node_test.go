package campanile_test

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"example.com/campanile"
)

// A node is a real node with a data directory of its own.
type node struct {
	*campanile.Client
	t       *testing.T
	program string
	address string
	data    string
	process *exec.Cmd
	log     bytes.Buffer
}

// startNode starts the program that CAMPANILE_BINARY names, and stops it after the test.
func startNode(t *testing.T) *node {
	program := os.Getenv("CAMPANILE_BINARY")
	if program == "" {
		program = filepath.Join("..", "..", "..", "target", "debug", "campanile")
	}
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("build the node with `cargo build`, or set CAMPANILE_BINARY: %v", err)
	}
	address := freeAddress(t)
	n := &node{
		Client:  &campanile.Client{Endpoints: []string{"http://" + address}},
		t:       t,
		program: program,
		address: address,
		data:    t.TempDir(),
	}
	n.start()
	t.Cleanup(func() {
		n.kill()
		if t.Failed() {
			t.Logf("the log of the node:\n%s", &n.log)
		}
	})
	return n
}

// freeAddress returns an address for a node. An open connection keeps the kernel from choosing its port again.
func freeAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	keepOpen := func(connection net.Conn, err error) {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { connection.Close() })
	}
	keepOpen(net.Dial("tcp", listener.Addr().String()))
	keepOpen(listener.Accept())
	return listener.Addr().String()
}

func (n *node) start() {
	n.process = exec.Command(n.program, "serve", "--dev", "--listen", n.address, "--data-dir", n.data)
	n.process.Stdout, n.process.Stderr = &n.log, &n.log
	if err := n.process.Start(); err != nil {
		n.t.Fatal(err)
	}
}

// kill stops the node without a warning.
func (n *node) kill() {
	n.process.Process.Kill()
	n.process.Wait()
}

// call sends a request to the node.
func call[T any](n *node, method, path string, body any) T {
	n.t.Helper()
	var result T
	if err := n.Do(context.Background(), method, path, body, &result); err != nil {
		n.t.Fatal(err)
	}
	return result
}
