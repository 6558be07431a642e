package wide

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"mosix/internal/kern"
)

// tokens keeps the wanted number of tokens in circulation. Its descriptors and goroutines last
// until the process ends.
type tokens struct {
	offer   *os.File
	offerFD int           // the descriptor of offer; it does not block
	surplus chan struct{} // tells reclaim that tools hold too many tokens

	mu     sync.Mutex
	wanted int
	issued int // tokens in offer, and tokens that tools hold
}

// newTokens makes the FIFOs in dir.
func newTokens(dir string) (*tokens, error) {
	offerPath := filepath.Join(dir, offerFile)
	returnPath := filepath.Join(dir, returnFile)
	for _, path := range []string{offerPath, returnPath} {
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			return nil, &os.PathError{Op: "mkfifo", Path: path, Err: err}
		}
	}
	offer, err := openFIFO(offerPath, syscall.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	blocking, err := openFIFO(offerPath, 0)
	if err != nil {
		return nil, err
	}
	returned, err := openFIFO(returnPath, 0)
	if err != nil {
		return nil, err
	}
	t := &tokens{offer: os.NewFile(uintptr(offer), offerPath), offerFD: offer, surplus: make(chan struct{}, 1)}
	go t.collect(os.NewFile(uintptr(returned), returnPath))
	go t.reclaim(os.NewFile(uintptr(blocking), offerPath))
	return t, nil
}

// collect takes the tokens that make and cargo return.
func (t *tokens) collect(returned *os.File) {
	buffer := make([]byte, 256)
	for {
		n, err := returned.Read(buffer)
		if err != nil {
			return
		}
		t.retire(n)
	}
}

// reclaim competes for the tokens that ninja puts back into offer, while there are too many.
func (t *tokens) reclaim(offer *os.File) {
	for range t.surplus {
		n, err := offer.Read(make([]byte, 1))
		if err != nil {
			return
		}
		t.retire(n)
	}
}

// retire notes that n tokens have left the circulation, and replaces those that are still wanted.
func (t *tokens) retire(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.issued -= n
	t.balanceLocked()
}

// want sets the number of tokens.
func (t *tokens) want(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted = n
	t.balanceLocked()
}

// count returns the number of tokens that tools hold, and the number of free ones.
func (t *tokens) count() (held, free int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, free = kern.PipeFill(t.offer)
	return max(t.issued-free, 0), free
}

func (t *tokens) balanceLocked() {
	_, free := kern.PipeFill(t.offer)
	t.issued = max(t.issued, free) // a token that counted as lost has returned
	if t.issued < t.wanted {
		n, _ := syscall.Write(t.offerFD, bytes.Repeat([]byte{'+'}, t.wanted-t.issued)) // a full FIFO has enough tokens
		t.issued += max(n, 0)
	}
	if t.issued > t.wanted {
		n, _ := syscall.Read(t.offerFD, make([]byte, t.issued-t.wanted)) // EAGAIN if tools hold all tokens
		t.issued -= max(n, 0)
	}
	if t.issued > t.wanted {
		select {
		case t.surplus <- struct{}{}:
		default:
		}
	}
}
