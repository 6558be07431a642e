package survive

import "testing"

// TestMappingAndDescriptor: a guest stores into the mapping of a file without a name. Its descriptor shows that,
// also after the mapping has gone.
func TestMappingAndDescriptor(t *testing.T) {
	const read = "; print(os.pread(fd, 3, 0).decode(), end='')"
	for name, end := range map[string]string{
		"munmap":    "libc.munmap(at, 4096)" + read,
		"MAP_FIXED": "libc.mmap(at, 4096, 0, 0x32, -1, None)" + read,
		"mremap":    "libc.mremap(ctypes.byref(ctypes.c_char.from_buffer(other)), 4096, 4096, 3, at)" + read,
		"execve":    "os.execlp('head', 'head', '-c3', f'/dev/fd/{fd}')",
		"linkat":    "os.link(f'/proc/self/fd/{fd}', 'out', src_dir_fd=fd); m[:3] = b'end'; os._exit(0)",
	} {
		t.Run(name, func(t *testing.T) {
			s := startTrial(t, `
libc, fd = ctypes.CDLL(None), os.open(".", os.O_TMPFILE | os.O_RDWR); os.set_inheritable(fd, True); os.write(fd, b"old")
m, other = mmap.mmap(fd, 3), mmap.mmap(-1, 1, mmap.MAP_PRIVATE); at = ctypes.byref(ctypes.c_char.from_buffer(m))
print(); gate("go"); m[:3] = b"new"
`+end)
			got, want := s.rest(), "new"
			if name == "linkat" {
				got, want = s.read("out"), "end"
			}
			if got != want {
				t.Errorf("the file has %q, want %q", got, want)
			}
		})
	}
}
