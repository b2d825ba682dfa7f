// Does only the calls that no durable broker can avoid for the bulk loads of `ottla-bench capacity`.
//
//   limit_bulk cached FOLDER SECONDS CLIENT_PROCESSOR CONNECTIONS REQUEST_BYTES IN_FLIGHT
//   limit_bulk direct FOLDER SECONDS CLIENT_PROCESSOR CONNECTIONS REQUEST_BYTES IN_FLIGHT
//   limit_bulk replay FOLDER SECONDS CLIENT_PROCESSOR CONNECTIONS RESPONSE_BYTES LOG_BYTES
//
// `cached` and `direct` receive the requests of all connections, compute their CRC-32C, and append them to one file in FOLDER. A second
// thread syncs all that has arrived, and then answers. `cached` writes through the page cache, and `direct` with O_DIRECT.
// `replay` answers each request with sendfile. Each connection goes round its own LOG_BYTES of a file in the page cache.
//
// The client is a child process with one thread, on CLIENT_PROCESSOR. Use taskset to choose the processors of the server.
// Prints the requests a second, the MB/s, and the server's CPU microseconds for a request.
#include "limit.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <sys/wait.h>

constexpr int CONNECTIONS_MAX = 64;
// The size of a fetch request, of the header of its response, and of the response to a produce request.
constexpr long SMALL = 80;
constexpr long PAGE = 4096;
// The server receives at most so many bytes at once, which stay in the processor's cache.
constexpr long PIECE = 256 << 10;

static int connections, file;
// The server's ends of the connections, and the client's.
static struct pollfd served[CONNECTIONS_MAX], clients[CONNECTIONS_MAX];
// The bytes of a request to `cached` and `direct`, or of a response of `replay`.
static long bulk_bytes;
static _Alignas(PAGE) char piece[PIECE];
static atomic_long answered;

static long least(long one, long other) {
    return one < other ? one : other;
}

// The result of a call on a socket that does not block. It is 0 if the call would have blocked.
static long progress(long result, const char *call) {
    must(result >= 0 || errno == EAGAIN, call);
    return result < 0 ? 0 : result;
}

// Keeps `in_flight` requests on each connection for so many seconds, and ends with the last response.
static void run_client(double length_s, long request_bytes, long response_bytes, long in_flight) {
    long sent[CONNECTIONS_MAX] = {}, received[CONNECTIONS_MAX] = {}, requests[CONNECTIONS_MAX] = {};
    long room = request_bytes > response_bytes ? request_bytes : response_bytes;
    char *buffers = malloc(connections * room);
    must(buffers != nullptr, "malloc");
    memset(buffers, 'x', connections * room);
    double end = seconds(CLOCK_MONOTONIC) + length_s;
    for (bool goes_on = true;; goes_on = seconds(CLOCK_MONOTONIC) < end) {
        bool is_done = true;
        for (int at = 0; at < connections; at++) {
            char *buffer = buffers + at * room;
            long got = received[at] % response_bytes;
            if (clients[at].revents & ~POLLOUT) {
                long more = recv(clients[at].fd, buffer + got, room - got, 0);
                must(more > 0, "recv");
                received[at] += more;
            }
            if (goes_on) requests[at] = received[at] / response_bytes + in_flight;
            bool is_full = clients[at].events & ~clients[at].revents & POLLOUT;
            while (!is_full && sent[at] < requests[at] * request_bytes) {
                long put = sent[at] % request_bytes, more = progress(send(clients[at].fd, buffer + put, request_bytes - put, 0), "send");
                sent[at] += more;
                is_full = put + more < request_bytes;
            }
            clients[at].events = POLLIN | (sent[at] < requests[at] * request_bytes ? POLLOUT : 0);
            is_done &= received[at] == requests[at] * response_bytes;
        }
        if (is_done) return;
        must(poll(clients, connections, -1) > 0, "poll");
    }
}

// `direct` keeps the bytes that are not written yet in a ring. It has room for all requests in flight, and for a partial page at each end.
static char *ring;
static long ring_bytes;
// The bytes of all connections, and those of each. The sum grows first, so it covers what the other thread has read of the parts.
static atomic_long appended, appended_by[CONNECTIONS_MAX];
static sem_t has_appended;

// Writes whole pages, so the last page of one call is the first of the next.
static void write_ring(long from, long to) {
    from -= from % PAGE;
    long length = (to - from + PAGE - 1) / PAGE * PAGE, first = least(length, ring_bytes - from % ring_bytes);
    struct iovec parts[] = {{ring + from % ring_bytes, first}, {ring, length - first}};
    must(pwritev(file, parts, length > first ? 2 : 1, from) == length, "pwritev");
}

[[noreturn]] static void *sync_and_answer(void *) {
    static const char response[SMALL] = {};
    long done[CONNECTIONS_MAX] = {}, complete[CONNECTIONS_MAX];
    for (long synced = 0;;) {
        sem_wait(&has_appended);
        while (!sem_trywait(&has_appended)) continue;
        bool is_needed = false;
        for (int at = 0; at < connections; at++) is_needed |= (complete[at] = appended_by[at] / bulk_bytes) > done[at];
        if (!is_needed) continue;
        long end = appended;
        if (ring) write_ring(synced, end);
        else must(!fdatasync(file), "fdatasync");
        synced = end;
        for (int at = 0; at < connections; at++) {
            for (; done[at] < complete[at]; done[at]++) {
                answered++;
                must(send(served[at].fd, response, SMALL, done[at] + 1 < complete[at] ? MSG_MORE : 0) == SMALL, "send");
            }
        }
    }
}

// Returns when the client closes its connections.
static void store() {
    pthread_t syncer;
    must(!sem_init(&has_appended, 0, 0) && !pthread_create(&syncer, nullptr, sync_and_answer, nullptr), "pthread_create");
    for (;;) {
        must(poll(served, connections, -1) > 0, "poll");
        for (int at = 0; at < connections; at++) {
            if (!served[at].revents) continue;
            char *bytes = ring ? ring + appended % ring_bytes : piece;
            long length = recv(served[at].fd, bytes, ring ? least(PIECE, ring + ring_bytes - bytes) : PIECE, 0);
            if (length == 0) return;
            must(length > 0, "recv");
            checksum(bytes, length);
            if (!ring) must(write(file, bytes, length) == length, "write");
            appended += length;
            bool ends_request = (appended_by[at] += length) % bulk_bytes < length;
            if (ends_request) sem_post(&has_appended);
        }
    }
}

// Returns when the client closes its connections.
static void replay(long log_bytes) {
    long left[CONNECTIONS_MAX] = {};
    off_t positions[CONNECTIONS_MAX] = {};
    for (;;) {
        must(poll(served, connections, -1) > 0, "poll");
        for (int at = 0; at < connections; at++) {
            if (!served[at].revents) continue;
            if (!left[at]) {
                long length = recv(served[at].fd, piece, SMALL, 0);
                if (length == 0) return;
                must(length == SMALL && send(served[at].fd, piece, SMALL, MSG_MORE) == SMALL, "a request");
                if (positions[at] + bulk_bytes > log_bytes) positions[at] = 0;
                left[at] = bulk_bytes;
                answered++;
            }
            off_t position = at * log_bytes + positions[at];
            long sent = progress(sendfile(served[at].fd, file, &position, left[at]), "sendfile");
            positions[at] += sent;
            left[at] -= sent;
            served[at].events = left[at] ? POLLOUT : POLLIN;
        }
    }
}

int main(int count, char **words) {
    const char *mode = count == 8 ? words[1] : "";
    bool is_direct = !strcmp(mode, "direct"), replays = !strcmp(mode, "replay");
    if (is_direct || replays || !strcmp(mode, "cached")) connections = atoi(words[5]), bulk_bytes = atol(words[6]);
    if (connections < 1 || connections > CONNECTIONS_MAX || bulk_bytes < SMALL || atol(words[7]) < (replays ? bulk_bytes : 1))
        return fputs("usage: limit_bulk cached|direct|replay FOLDER SECONDS CLIENT_PROCESSOR CONNECTIONS BYTES IN_FLIGHT|LOG_BYTES\n", stderr), 2;
    long in_flight = replays ? 1 : atol(words[7]), log_bytes = replays ? atol(words[7]) : 0;
    must((file = open(words[2], O_TMPFILE | O_RDWR | (is_direct ? O_DIRECT | O_DSYNC : 0), 0600)) >= 0, words[2]);
    for (long left = connections * log_bytes; left > 0; left -= PIECE) must(write(file, piece, PIECE) == PIECE, "write");
    must(!fsync(file), "fsync");
    for (int at = 0; at < connections; at++) {
        connect_pair(&clients[at].fd, &served[at].fd);
        served[at].events = POLLIN;
        must(!fcntl(clients[at].fd, F_SETFL, O_NONBLOCK) && !fcntl(served[at].fd, F_SETFL, O_NONBLOCK), "fcntl");
    }
    pid_t client = fork();
    must(client >= 0, "fork");
    for (int at = 0; at < connections; at++) close(client ? clients[at].fd : served[at].fd);
    if (client == 0) {
        move_to(atoi(words[4]));
        raise(SIGSTOP);
        run_client(atof(words[3]), replays ? SMALL : bulk_bytes, replays ? SMALL + bulk_bytes : SMALL, in_flight);
        return 0;
    }
    if (is_direct) {
        ring_bytes = (connections * in_flight * bulk_bytes / PAGE + 3) * PAGE;
        must((ring = aligned_alloc(PAGE, ring_bytes)) != nullptr, "aligned_alloc");
        memset(ring, 0, ring_bytes);
    }
    int status;
    must(waitpid(client, &status, WUNTRACED) == client && WIFSTOPPED(status) && !kill(client, SIGCONT), "the client");
    double begin = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
    if (replays) replay(log_bytes);
    else store();
    double per_s = answered / (seconds(CLOCK_MONOTONIC) - begin), cpu_us = (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / answered * 1e6;
    must(wait(&status) == client && status == 0, "the client");
    printf("%.1f %.1f %.2f\n", per_s, per_s * bulk_bytes / 1e6, cpu_us);
}
