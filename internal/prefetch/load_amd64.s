//go:build gc && !purego

#include "textflag.h"

#define LINE 64

// func load(from unsafe.Pointer, size uintptr)
TEXT ·load(SB), NOSPLIT, $0-16
	MOVQ from+0(FP), AX
	MOVQ size+8(FP), BX
	ADDQ AX, BX
	ANDQ $-LINE, AX

next:
	PREFETCHT0 (AX)
	ADDQ $LINE, AX
	CMPQ AX, BX
	JCS  next
	RET
