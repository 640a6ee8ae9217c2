/* The kinds of disk that bench/README.md describes. */
#include "model.h"

#include <assert.h>
#include <math.h>
#include <string.h>

enum {
    SEEK_US = 8333,
    BYTES_PER_US = 200,
    CACHE_BYTES = 32 * MIB,
    CACHE_WRITES = 512,
    WRITE_BACK_US = 50000,
    READ_DEADLINE_US = 500000,
    STREAMS = 32,
    READ_AHEAD_FROM_BYTES = 128 << 10,
    QUEUE_MAX = 2048,
};
enum { CLOUD_OPERATION_US = 333, CLOUD_OPERATION_BYTES = 256 << 10, CLOUD_BYTES_PER_US = 125, CLOUD_DELAY_US = 667 };

typedef struct {
    Request items[QUEUE_MAX];
    int count;
} Queue;

/* What the drive has buffered for one sequential reader, and when its last byte arrives. */
typedef struct {
    int64_t from, to, ready_at;
} Stream;

volatile Shared *shared;

static Queue reads;
static Queue held;  /* flushes, and writes that wait for room in the cache */
static Queue dirty; /* writes in the cache */
static Queue due;   /* answers */
static Stream streams[STREAMS];
static int64_t arm, free_at, dirty_bytes, turn;
static bool is_streaming;

static int64_t max(int64_t a, int64_t b) { return a > b ? a : b; }

static int64_t end_of(Request request) { return request.offset + request.len; }

static void push(Queue *queue, Request request, int64_t time) {
    assert(queue->count < QUEUE_MAX);
    request.time = time;
    queue->items[queue->count++] = request;
}

static Request take(Queue *queue, int index) {
    Request request = queue->items[index];
    queue->count--;
    memmove(queue->items + index, queue->items + index + 1, (queue->count - index) * sizeof request);
    return request;
}

/* The next request ahead of the arm. Those behind it wrap around to the largest distances. */
static int nearest(const Queue *queue) {
    int best = 0;
    for (int i = 1; i < queue->count; i++) {
        if ((uint64_t)(queue->items[i].offset - arm) < (uint64_t)(queue->items[best].offset - arm)) best = i;
    }
    return best;
}

/* A seek is shorter the more places the drive can choose from. A short gap forward costs only its length. */
static void transfer(int64_t offset, int64_t len, int choices, int64_t not_before) {
    int64_t seek_us = SEEK_US * pow(choices, -0.2);
    int64_t gap_us = (offset - arm) / BYTES_PER_US;
    bool is_near = is_streaming && offset >= arm && gap_us < seek_us;
    int64_t cost = (is_near ? gap_us : seek_us) + len / BYTES_PER_US;
    shared->seeks += !is_near;
    shared->busy_us += cost;
    free_at = max(free_at, not_before) + cost;
    arm = offset + len;
    is_streaming = true;
}

static Stream *stream_of(Request request) {
    Stream *found = NULL;
    for (Stream *stream = streams; stream < streams + STREAMS; stream++) {
        bool continues = stream->from <= request.offset && request.offset <= stream->to;
        if (continues && (!found || stream->to > found->to)) found = stream;
    }
    return found;
}

static Stream *oldest_stream(void) {
    Stream *oldest = streams;
    for (Stream *stream = streams; stream < streams + STREAMS; stream++) {
        if (stream->ready_at < oldest->ready_at) oldest = stream;
    }
    return oldest;
}

static void answer_from(const Stream *stream, Request request) {
    push(&due, request, stream->ready_at - (stream->to - end_of(request)) / BYTES_PER_US);
}

static void answer_buffered_reads(void) {
    for (int i = reads.count - 1; i >= 0; i--) {
        Stream *stream = stream_of(reads.items[i]);
        if (stream && stream->to >= end_of(reads.items[i])) answer_from(stream, take(&reads, i));
    }
}

static void read_one(void) {
    int choices = reads.count;
    bool is_overdue = free_at - reads.items[0].time > READ_DEADLINE_US;
    Request request = take(&reads, is_overdue ? 0 : nearest(&reads));
    Stream *stream = stream_of(request);
    int64_t from = stream ? stream->to : request.offset;
    int64_t to = end_of(request) + (stream && request.len >= READ_AHEAD_FROM_BYTES ? MIB : 0);
    transfer(from, to - from, choices, request.time);
    if (!stream) stream = oldest_stream();
    *stream = (Stream){request.offset, to, free_at};
    answer_from(stream, request);
}

static void admit_writes(int64_t now) {
    while (held.count) {
        Request request = held.items[0];
        if (request.operation == FLUSH) {
            if (dirty.count) return;
            is_streaming = false; /* the next sector will have passed */
            push(&due, take(&held, 0), free_at);
        } else {
            if (dirty.count >= CACHE_WRITES || dirty_bytes >= CACHE_BYTES) return;
            push(&dirty, request, request.time);
            dirty_bytes += request.len;
            push(&due, take(&held, 0), now);
        }
    }
}

static void write_one(void) {
    int choices = 1;
    for (int i = 1; i < dirty.count; i++) choices += dirty.items[i].offset != end_of(dirty.items[i - 1]);
    Request request = take(&dirty, nearest(&dirty));
    dirty_bytes -= request.len;
    transfer(request.offset, request.len, choices, held.count ? held.items[0].time : request.time + WRITE_BACK_US);
}

/* Does all that the spinning disk can begin by now. Reads take turns with runs of writes. */
static void spin(int64_t now) {
    for (;;) {
        answer_buffered_reads();
        admit_writes(now);
        bool must_write = dirty.count && (held.count || (!reads.count && now - dirty.items[0].time > WRITE_BACK_US));
        if (free_at > now || (!must_write && !reads.count)) return;
        if (reads.count && (!must_write || (dirty.items[nearest(&dirty)].offset != arm && turn++ % 2))) {
            read_one();
        } else {
            write_one();
        }
    }
}

void model_submit(Request request) {
    if (shared->kind == SPINNING) {
        push(request.operation == READ ? &reads : &held, request, request.time);
    } else if (shared->kind == CLOUD && request.operation != FLUSH) {
        int64_t operations = (request.len + CLOUD_OPERATION_BYTES - 1) / CLOUD_OPERATION_BYTES;
        int64_t cost = max(operations * CLOUD_OPERATION_US, request.len / CLOUD_BYTES_PER_US);
        shared->busy_us += cost;
        free_at = max(free_at, request.time) + cost;
        push(&due, request, free_at + CLOUD_DELAY_US);
    } else {
        push(&due, request, request.time);
    }
}

int64_t model_advance(int64_t now, void (*answer)(Request)) {
    spin(now);
    int64_t wake_at = reads.count || held.count ? free_at : now + (dirty.count ? WRITE_BACK_US / 5 : 1000000);
    for (int i = 0; i < due.count;) {
        if (due.items[i].time <= now) {
            answer(take(&due, i));
        } else {
            if (due.items[i].time < wake_at) wake_at = due.items[i].time;
            i++;
        }
    }
    return wake_at;
}
