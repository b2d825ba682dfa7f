// Does only the calls that no durable broker can avoid for one small send, to show the limit of this machine.
//
//   limit_send FOLDER NODES SENDS PAUSE_US [CLIENT_PROCESSOR]
//
// NODES is 1 or 3, and each node is a process with a file of its own in FOLDER. The leader receives a request, forwards it to its
// followers, makes one synced write of a page, waits for the followers, and answers. A follower receives, writes and answers.
//
// The client computes for PAUSE_US before each send, as a real client does. The nodes' processor falls idle meanwhile, and waking it
// is part of the cost of a send. The pause does not count as time of the send. With CLIENT_PROCESSOR the client runs only there; use
// taskset to choose the processors of the nodes.
//
// Prints the mean microseconds of a send, and the CPU microseconds of all nodes for it.
#include "limit.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/wait.h>

// The sizes of a produce request with a record of 1 KiB, and of its response.
#define REQUEST 1160
#define RESPONSE 60
// A file has so many pages, which are written in turn.
#define PAGE 4096
#define PAGES 2048
#define NODES_MAX 3
// So many sends come first, and do not count.
#define WARM_UP 200

static _Alignas(PAGE) char page[PAGE];

static double microseconds(clockid_t clock) {
    return seconds(clock) * 1e6;
}

static void transmit(int socket, ssize_t bytes) {
    must(send(socket, page, bytes, 0) == bytes, "send");
}

static void await_response(int socket) {
    must(recv(socket, page, RESPONSE, MSG_WAITALL) == RESPONSE, "recv");
}

// The blocks are written in advance, so that a later write changes no metadata of the file system.
static int open_log(const char *folder) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/limit-send-XXXXXX", folder);
    int file = mkostemp(path, O_DIRECT | O_DSYNC);
    must(file >= 0 && !unlink(path), folder);
    char *pages = aligned_alloc(PAGE, PAGE * PAGES);
    must(pages != NULL, "aligned_alloc");
    memset(pages, 'x', PAGE * PAGES);
    must(pwrite(file, pages, PAGE * PAGES, 0) == PAGE * PAGES && !fsync(file), "pwrite");
    free(pages);
    return file;
}

// Serves requests until the peer closes its connection.
static void serve(int peer, int file, const int *followers, int count) {
    for (long sent = 0; recv(peer, page, REQUEST, MSG_WAITALL) == REQUEST; sent++) {
        for (int at = 0; at < count; at++) transmit(followers[at], REQUEST);
        must(pwrite(file, page, PAGE, sent % PAGES * PAGE) == PAGE, "pwrite");
        for (int at = 0; at < count; at++) await_response(followers[at]);
        transmit(peer, RESPONSE);
    }
}

// Starts a node, and returns a connection to it over the loopback interface. The node takes over the connections to its followers.
static int start_node(const char *folder, const int *followers, int count, clockid_t *cpu_clock) {
    int near, far, file = open_log(folder);
    connect_pair(&near, &far);
    pid_t node = fork();
    must(node >= 0, "fork");
    if (node == 0) {
        close(near);
        serve(far, file, followers, count);
        exit(0);
    }
    must(!close(far) && !close(file) && !clock_getcpuclockid(node, cpu_clock), "clock_getcpuclockid");
    for (int at = 0; at < count; at++) close(followers[at]);
    return near;
}

// Returns the microseconds of all these sends, without the pauses.
static double send_in_turn(int leader, long sends, double pause_us) {
    double took = 0;
    while (sends--) {
        double begin = microseconds(CLOCK_MONOTONIC);
        for (double due = begin + pause_us; begin < due;) begin = microseconds(CLOCK_MONOTONIC);
        transmit(leader, REQUEST);
        await_response(leader);
        took += microseconds(CLOCK_MONOTONIC) - begin;
    }
    return took;
}

static double cpu_us(const clockid_t *clocks, int nodes) {
    double sum = 0;
    for (int at = 0; at < nodes; at++) sum += microseconds(clocks[at]);
    return sum;
}

int main(int count, char **words) {
    bool has_words = count == 5 || count == 6;
    int nodes = has_words ? atoi(words[2]) : 0, followers[NODES_MAX - 1], status;
    long sends = has_words ? atol(words[3]) : 0;
    if ((nodes != 1 && nodes != NODES_MAX) || sends < 1)
        return fputs("usage: limit_send FOLDER 1|3 SENDS PAUSE_US [CLIENT_PROCESSOR]\n", stderr), 2;
    double pause_us = atof(words[4]);
    clockid_t clocks[NODES_MAX];
    for (int at = 1; at < nodes; at++) followers[at - 1] = start_node(words[1], NULL, 0, &clocks[at]);
    int leader = start_node(words[1], followers, nodes - 1, &clocks[0]);
    if (count == 6) move_to(atoi(words[5]));
    send_in_turn(leader, WARM_UP, pause_us);
    double before = cpu_us(clocks, nodes), took = send_in_turn(leader, sends, pause_us), used = cpu_us(clocks, nodes) - before;
    close(leader);
    while (nodes--) must(wait(&status) > 0 && status == 0, "a node");
    printf("%.1f %.1f\n", took / sends, used / sends);
}
