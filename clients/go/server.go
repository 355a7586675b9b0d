package barnabastest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

const installHint = "install Barnabas with `pipx install PATH_OF_ITS_CLONE` and put barnabas on the PATH, " +
	"or set BARNABAS_BIN to the program's path"

// The server cannot say which request a longer line was.
const lineBytesMax = 256 << 20

// Error is a failure that the test server reported.
type Error struct {
	Method  string
	Type    string // such as TimeoutError, ClientError, StartupError or ValueError
	Message string
}

func (e *Error) Error() string {
	return fmt.Sprintf("barnabas: %s: %s", e.Method, e.Message)
}

type response struct {
	ID     int
	Result json.RawMessage
	Error  *struct {
		Message string
		Data    struct{ Type string }
	}
}

// server is a `barnabas test-server`. It exits, with all its brokers, when this process does.
type server struct {
	writing sync.Mutex
	input   io.Writer

	mu      sync.Mutex
	lastID  int
	pending map[int]chan response

	exited  chan struct{}
	exitErr error // set before exited is closed
}

var shared struct {
	sync.Mutex
	server *server
}

// sharedServer returns this process's server, and starts one if none is running.
func sharedServer() (*server, error) {
	shared.Lock()
	defer shared.Unlock()
	if shared.server != nil {
		select {
		case <-shared.server.exited:
		default:
			return shared.server, nil
		}
	}
	// Reading the variable keeps `go test` from reusing a cached result under `barnabas run --explore`.
	_ = os.Getenv("BARNABAS_TRIAL_DIR")
	var err error
	shared.server, err = startServer(cmp.Or(os.Getenv("BARNABAS_BIN"), "barnabas"))
	return shared.server, err
}

func startServer(program string) (*server, error) {
	cmd := exec.Command(program, "test-server")
	// Not inherited, because `go test` waits for every process that holds its output.
	var stderr tail
	cmd.Stderr = &stderr
	cmd.WaitDelay = 5 * time.Second
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("barnabas: %w; %s", err, installHint)
	}
	s := &server{input: input, pending: map[int]chan response{}, exited: make(chan struct{})}
	go func() {
		s.readResponses(output)
		status := cmd.Wait()
		s.exitErr = fmt.Errorf("barnabas: `%s test-server` has exited (%v): %s", program, status, stderr)
		close(s.exited)
	}()
	return s, nil
}

func (s *server) readResponses(output io.Reader) {
	lines := bufio.NewReader(output)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var r response
		if json.Unmarshal(line, &r) != nil {
			continue // a wrapper script printed something
		}
		s.mu.Lock()
		if waiting, ok := s.pending[r.ID]; ok {
			delete(s.pending, r.ID)
			waiting <- r
		}
		s.mu.Unlock()
	}
}

func (s *server) call(ctx context.Context, method string, params Params, result any) error {
	waiting := make(chan response, 1)
	s.mu.Lock()
	s.lastID++
	id := s.lastID
	s.pending[id] = waiting
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.pending, id)
		s.mu.Unlock()
	}()

	line, err := json.Marshal(Params{"jsonrpc": "2.0", "id": id, "method": method, "params": params})
	if err != nil {
		return fmt.Errorf("barnabas: %s: %w", method, err)
	}
	if len(line) >= lineBytesMax {
		return fmt.Errorf("barnabas: %s: a request must be under %d bytes", method, lineBytesMax)
	}
	s.writing.Lock()
	_, _ = s.input.Write(append(line, '\n')) // it fails only if the server has exited, and exitErr says why
	s.writing.Unlock()

	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-s.exited:
		return s.exitErr
	case r := <-waiting:
		if r.Error != nil {
			return &Error{Method: method, Type: r.Error.Data.Type, Message: r.Error.Message}
		}
		if result == nil {
			return nil
		}
		return json.Unmarshal(r.Result, result)
	}
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = bytes.Clone((*t)[max(0, len(*t)-4096):])
	return len(p), nil
}
