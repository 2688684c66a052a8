package latchd

import (
	"fmt"
	"log"
	"sync"
	"time"
)

// The lines that may wait for the logger. Lines about waits leave room for losses.
const roomForWaits, roomForLosses = 1000, 100_000

// logTime is the longest wait of a release for the logger.
const logTime = 100 * time.Millisecond

// A journal passes lines to the program's logger, which may block or panic.
type journal struct {
	mu      sync.Mutex
	logger  *log.Logger
	lines   []func() string
	dropped int
	// written is closed when the writer has emptied the queue. It is nil without a writer.
	written chan struct{}
}

// SetLogger sets where the client reports lost grants, grants that nothing refers to, and long
// waits. The default, and nil, is the standard logger of package log. A goroutine of the client
// writes the lines, so a logger that blocks or panics costs only lines.
func (c *Client) SetLogger(logger *log.Logger) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	c.log.logger = logger
}

// add queues a line if fewer than room are waiting. The arguments must not change afterwards.
func (j *journal) add(room int, format string, arguments ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.lines) >= room {
		j.dropped++
		return
	}
	j.lines = append(j.lines, func() string { return fmt.Sprintf(format, arguments...) })
	if j.written == nil {
		j.written = make(chan struct{})
		go j.write()
	}
}

func (j *journal) write() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.lines) > 0 {
		line, dropped, logger := j.lines[0], j.dropped, j.logger
		j.lines[0] = nil
		j.lines, j.dropped = j.lines[1:], 0
		j.mu.Unlock()
		if dropped > 0 {
			output(logger, fmt.Sprintf("%d lines were dropped, because the log is too slow", dropped))
		}
		output(logger, line())
		j.mu.Lock()
	}
	close(j.written)
	j.lines, j.written = nil, nil
}

func output(logger *log.Logger, line string) {
	defer func() { _ = recover() }()
	if logger == nil {
		logger = log.Default()
	}
	logger.Print("latchd: ", line)
}

// flush waits until the queue is empty, or until the time is over.
func (j *journal) flush(over <-chan struct{}) {
	j.mu.Lock()
	written := j.written
	j.mu.Unlock()
	if written != nil {
		select {
		case <-written:
		case <-over:
		}
	}
}
