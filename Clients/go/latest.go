package latchd

import (
	"sync"
	"time"
)

// A latest keeps the last good result of a read that may hang or fail, as that of a file or a name.
type latest[Value any] struct {
	mu       sync.Mutex
	value    Value
	hasValue bool
	err      error
	// reading is closed at the end of the read that runs. It is nil without one.
	reading chan struct{}
	began   time.Time
}

// refresh starts read in a goroutine, unless one runs. It returns the end and the start of that read.
func (l *latest[Value]) refresh(read func() (Value, error)) (done <-chan struct{}, began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reading == nil {
		l.reading, l.began = make(chan struct{}), time.Now()
		go l.run(read, l.reading)
	}
	return l.reading, l.began
}

func (l *latest[Value]) run(read func() (Value, error), done chan struct{}) {
	value, err := read()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || !l.hasValue {
		l.value, l.hasValue, l.err = value, err == nil, err
	}
	close(done)
	l.reading = nil
}

// get returns the last good value, else the last error. Both are zero until a read has ended.
func (l *latest[Value]) get() (Value, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.err
}
