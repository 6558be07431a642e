package keeper

import (
	"errors"
	"fmt"
	"os"

	"mosix/internal/id"
	"mosix/internal/kern"
)

// writer is a program that writes the first ten bytes of its argument to standard output, and ends with
// the result.
var writer = []byte{
	0xbf, 1, 0, 0, 0, // mov edi, 1
	0x48, 0x8b, 0x74, 0x24, 16, // mov rsi, [rsp+16]
	0xba, numberLength, 0, 0, 0, // mov edx, numberLength
	0xb8, 1, 0, 0, 0, 0x0f, 0x05, // write
	0x89, 0xc7, // mov edi, eax
	0xb8, 60, 0, 0, 0, 0x0f, 0x05, // exit
}

const numberLength = 10

// SetNextPID makes a PID namespace assign next to its next thread. It is called within kern.InPIDNamespace.
// Only a process inside can set this, and it must start no threads.
func SetNextPID(next id.HomePID) error {
	f, err := executable(program(writer, 0))
	if err != nil {
		return err
	}
	defer f.Close()
	last, err := kern.OpenLastPID()
	if err != nil {
		return err
	}
	defer last.Close()
	// Before execve, Go may overwrite a descriptor that is not in Files.
	p, err := os.StartProcess("/proc/self/fd/0", []string{"mosix-next-pid", fmt.Sprintf("%*d", numberLength, next-1)}, &os.ProcAttr{Env: []string{}, Files: []*os.File{f, last}})
	if err != nil {
		return err
	}
	if st, err := p.Wait(); err != nil || st.ExitCode() != numberLength {
		return errors.Join(fmt.Errorf("choose the TID %d for a new thread: %v", next, st), err)
	}
	return nil
}
