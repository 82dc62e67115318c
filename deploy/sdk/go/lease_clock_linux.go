package campanile

import (
	"syscall"
	"time"
	"unsafe"
)

// continuousClock reads CLOCK_BOOTTIME, which continues while the machine is suspended.
func continuousClock() time.Duration {
	const clockBoottime = 7
	var now syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		// A sandbox can lack this clock.
		return time.Duration(time.Now().UnixNano())
	}
	return time.Duration(now.Nano())
}
