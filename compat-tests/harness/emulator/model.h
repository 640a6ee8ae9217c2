/* Decides when a disk would answer each request. No I/O. Times are in microseconds. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

enum { MIB = 1 << 20 };
typedef enum { FAST, SPINNING, CLOUD } Kind;
typedef enum { READ, WRITE, FLUSH } Operation;

typedef struct {
    uint64_t id;
    Operation operation;
    int64_t offset, len;
    int64_t time; /* when it arrived, or when its answer is due */
} Request;

/* emulated_disk.py maps the same memory. It sets the kind and reads the rest. */
typedef struct {
    int64_t kind, reads, read_bytes, writes, written_bytes, flushes, seeks, busy_us;
} Shared;
extern volatile Shared *shared;

void model_submit(Request request);

/* Answers all that is due by `now`, and returns when to call again. */
int64_t model_advance(int64_t now, void (*answer)(Request));
