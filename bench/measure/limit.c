// Does only the calls that no durable broker can avoid, to show the limit of this machine. A child process is the client.
//
//   limit produce FILE BYTES    recv and write, while a second thread repeats fdatasync
//   limit read FILE BYTES       sendfile, one megabyte for each request
//   limit check FILE BYTES      the same, after pread and CRC-32C of that megabyte
//
// Prints the seconds, and the CPU seconds without those of the client.
#include "limit.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/sendfile.h>
#include <sys/wait.h>

// The size of librdkafka's batches and fetches.
#define PIECE 1000000
// A check reads so many bytes at once, which stay in the processor's cache.
#define CHECKED (PIECE / 8)
// It frees the page cache behind it in steps of this size.
#define DROPPED (4 << 20)

static char buffer[PIECE];
static int file;
static atomic_bool is_written;

static void exchange(int socket, size_t sent, size_t received) {
    if (sent) must(send(socket, buffer, sent, 0) == (ssize_t)sent, "send");
    if (received) must(recv(socket, buffer, received, MSG_WAITALL) == (ssize_t)received, "recv");
}

static void *sync_until_written(void *unused) {
    while (!is_written) {
        must(fdatasync(file) == 0, "fdatasync");
        usleep(2000);
    }
    return unused;
}

static void store(int socket, long pieces) {
    pthread_t syncer;
    must(pthread_create(&syncer, NULL, sync_until_written, NULL) == 0, "pthread_create");
    while (pieces--) {
        exchange(socket, 0, PIECE);
        must(write(file, buffer, PIECE) == PIECE, "write");
    }
    is_written = 1;
    pthread_join(syncer, NULL);
    must(fdatasync(file) == 0, "fdatasync");
}

static void check(off_t start) {
    static _Alignas(64) char bytes[CHECKED];
    for (off_t at = start; at < start + PIECE; at += CHECKED) {
        must(pread(file, bytes, CHECKED, at) == CHECKED, "pread");
        checksum(bytes, CHECKED);
    }
    // The read-ahead then reuses the pages that were sent. The first touch of a new page costs more than its check.
    if (start % DROPPED < PIECE && start >= DROPPED) posix_fadvise(file, start - start % DROPPED - DROPPED, DROPPED, POSIX_FADV_DONTNEED);
}

static void serve(int socket, long pieces, int checks) {
    for (long piece = 0; piece < pieces; piece++) {
        exchange(socket, 0, 1);
        if (checks) check(piece * PIECE);
        for (ssize_t left = PIECE, sent; left > 0; left -= sent) must((sent = sendfile(socket, file, NULL, left)) > 0, "sendfile");
    }
}

int main(int count, char **words) {
    if (count != 4) return fputs("usage: limit produce|read|check FILE BYTES\n", stderr), 2;
    int produces = strcmp(words[1], "produce") == 0, listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    long pieces = atol(words[3]) / PIECE;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *any = (struct sockaddr *)&address;
    socklen_t size = sizeof address;
    must((file = open(words[2], produces ? O_WRONLY | O_CREAT | O_TRUNC : O_RDONLY, 0600)) >= 0, words[2]);
    must(!setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), "setsockopt");
    must(!bind(listener, any, size) && !listen(listener, 1) && !getsockname(listener, any, &size), "listen");
    pid_t child = fork();
    must(child >= 0, "fork");
    if (child == 0) {
        int client = socket(AF_INET, SOCK_STREAM, 0);
        must(!close(listener) && !connect(client, any, size), "connect");
        memset(buffer, 'x', PIECE);
        while (pieces--) exchange(client, produces ? PIECE : 1, produces ? 0 : PIECE);
        return 0;
    }
    int served = accept(listener, NULL, NULL), status;
    must(served >= 0, "accept");
    double begin = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
    if (produces) store(served, pieces);
    else serve(served, pieces, strcmp(words[1], "check") == 0);
    must(wait(&status) == child && status == 0, "the client");
    printf("%f %f\n", seconds(CLOCK_MONOTONIC) - begin, seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu);
}
