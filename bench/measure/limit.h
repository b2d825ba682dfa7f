// What the plain programs share. They make only the calls that no durable broker can avoid, to show the limit of this machine.
#pragma once
#define _GNU_SOURCE
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#ifdef __aarch64__
#include <arm_acle.h>
#define HAS_CRC __attribute__((target("+crc")))
#define CRC __crc32cd
#else
#define HAS_CRC __attribute__((target("sse4.2")))
#define CRC __builtin_ia32_crc32di
#endif

static inline void must(int is_done, const char *call) {
    if (is_done) return;
    perror(call);
    exit(1);
}

static inline double seconds(clockid_t clock) {
    struct timespec now;
    must(!clock_gettime(clock, &now), "clock_gettime");
    return now.tv_sec + now.tv_nsec / 1e9;
}

// Both ends of a new connection over the loopback interface.
static inline void connect_pair(int *near, int *far) {
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *any = (struct sockaddr *)&address;
    socklen_t size = sizeof address;
    *near = socket(AF_INET, SOCK_STREAM, 0);
    must(!setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), "setsockopt");
    must(!setsockopt(*near, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), "setsockopt");
    must(!bind(listener, any, size) && !listen(listener, 1) && !getsockname(listener, any, &size), "listen");
    must(!connect(*near, any, size), "connect");
    must((*far = accept(listener, NULL, NULL)) >= 0 && !close(listener), "accept");
}

// From now on the calling process runs only on this processor.
static inline void move_to(int processor) {
    cpu_set_t only;
    CPU_ZERO(&only);
    CPU_SET(processor, &only);
    must(!sched_setaffinity(0, sizeof only, &only), "sched_setaffinity");
}

// Does the work of a CRC-32C. Five sums at once keep the processor's unit for the CRC busy. Joining them, and adding the last bytes,
// would cost almost nothing.
HAS_CRC static inline void checksum(const char *bytes, size_t length) {
    [[maybe_unused]] static volatile uint64_t result;
    typedef uint64_t unaligned __attribute__((aligned(1), may_alias));
    uint64_t a = 0, b = 0, c = 0, d = 0, e = 0;
    for (const unaligned *word = (const unaligned *)bytes, *end = word + length / 40 * 5; word < end; word += 5)
        a = CRC(a, word[0]), b = CRC(b, word[1]), c = CRC(c, word[2]), d = CRC(d, word[3]), e = CRC(e, word[4]);
    result = a ^ b ^ c ^ d ^ e;
}
