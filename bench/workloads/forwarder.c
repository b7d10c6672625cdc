/* The least that a node can do for a statement: it passes a few bytes to the owner of its first
 * parameter, if it has one, which sends them back, and then gives its client a fixed row. It stores
 * nothing, parses no SQL and commits nothing.
 *
 * Usage: forwarder INDEX PORT...   with the ports of all nodes, on the loopback address.
 * It speaks as much of PostgreSQL's protocol as `pgbench -M prepared` needs. What is ready for one
 * socket at one time shares a packet.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { SOCKETS = 1024, BUFFER = 8192, NODES = 64, CALL = 64, NO_KEY = -1 };
enum role { NEW, CLIENT, CALLER, OWNER };

static struct peer {
    enum role role;
    int received, unsent, key;
    char input[BUFFER], output[BUFFER];
} peers[SOCKETS];
static int events, own, nodes, ports[NODES], owners[NODES], dirty[SOCKETS], dirty_count;

#define PUT(socket, text) put(socket, text, sizeof(text) - 1)
#define READY "Z\0\0\0\5I"
#define ROW \
    "2\0\0\0\4T\0\0\0\32\0\1b\0\0\0\0\0\0\0\0\0\0\24\0\10\377\377\377\377\0\0" \
    "D\0\0\0\13\0\1\0\0\0\0010C\0\0\0\15SELECT 1\0" READY

static void put(int socket, const void *bytes, int length) {
    struct peer *peer = &peers[socket];
    if (peer->unsent + length > BUFFER) abort();
    if (!peer->unsent) dirty[dirty_count++] = socket;
    memcpy(peer->output + peer->unsent, bytes, length);
    peer->unsent += length;
}

static int watch(int socket, enum role role) {
    if (socket < 0 || socket >= SOCKETS) abort();
    setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    peers[socket].role = role;
    peers[socket].received = 0;
    epoll_ctl(events, EPOLL_CTL_ADD, socket, &(struct epoll_event){EPOLLIN, {.fd = socket}});
    return socket;
}

static struct sockaddr *address(int node) {
    static struct sockaddr_in at = {.sin_family = AF_INET};
    at.sin_port = htons(ports[node]);
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return (struct sockaddr *)&at;
}

/* A call begins with the byte 1, and names the client's socket. */
static void execute(int client, int key) {
    int node = key == NO_KEY ? own : key % nodes, call[CALL / sizeof(int)] = {0x01010101, client};
    if (node == own) return PUT(client, ROW);
    if (!owners[node]) {
        owners[node] = watch(socket(AF_INET, SOCK_STREAM, 0), OWNER);
        if (connect(owners[node], address(node), sizeof(struct sockaddr_in))) abort();
    }
    put(owners[node], call, CALL);
}

static int integer(const char *bytes) {
    int value;
    memcpy(&value, bytes, sizeof value);
    return value;
}

/* Handles the first message, and returns its length; 0 if it is incomplete. */
static int handle(int socket, const char *bytes, int available) {
    struct peer *peer = &peers[socket];
    if (available < 5) return 0;
    if (peer->role == NEW && bytes[0] == 1) peer->role = CALLER;
    int length = peer->role == NEW      ? (int)ntohl(integer(bytes))
                 : peer->role == CLIENT ? 1 + (int)ntohl(integer(bytes + 1))
                                        : CALL;
    if (available < length) return 0;
    if (peer->role == CALLER) {
        put(socket, bytes, CALL);
    } else if (peer->role == OWNER) {
        PUT(integer(bytes + sizeof(int)), ROW);
    } else if (peer->role == NEW && length == 8) {
        PUT(socket, "N"); /* No encryption. */
    } else if (peer->role == NEW) {
        peer->role = CLIENT;
        PUT(socket, "R\0\0\0\10\0\0\0\0" READY);
    } else if (bytes[0] == 'P') {
        peer->key = 0;
    } else if (bytes[0] == 'B') {
        /* After the unnamed portal and the statement's name: two counts, a length and a value. */
        const char *counts = bytes + 6 + strlen(bytes + 6) + 1;
        peer->key = counts[3] ? atoi(counts + 8) : NO_KEY;
    } else if (bytes[0] == 'S' && peer->key) {
        execute(socket, peer->key);
    } else if (bytes[0] == 'S') {
        PUT(socket, "1\0\0\0\4" READY);
    }
    return length;
}

static void receive(int socket) {
    struct peer *peer = &peers[socket];
    int count = recv(socket, peer->input + peer->received, BUFFER - peer->received, 0);
    if (count <= 0) {
        close(socket);
        return;
    }
    int used = 0, length, received = peer->received + count;
    while ((length = handle(socket, peer->input + used, received - used))) used += length;
    peer->received = received - used;
    memmove(peer->input, peer->input + used, peer->received);
}

int main(int count, char **words) {
    if (count < 3 || count - 2 > NODES) return 2;
    own = atoi(words[1]);
    for (nodes = 0; nodes < count - 2; nodes++) ports[nodes] = atoi(words[nodes + 2]);
    events = epoll_create1(0);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(listener, address(own), sizeof(struct sockaddr_in)) || listen(listener, 128)) return 1;
    watch(listener, NEW);
    puts("is ready");
    fflush(stdout);
    for (struct epoll_event ready[SOCKETS];;) {
        for (int at = epoll_wait(events, ready, SOCKETS, -1) - 1; at >= 0; at--) {
            if (ready[at].data.fd == listener) watch(accept(listener, NULL, NULL), NEW);
            else receive(ready[at].data.fd);
        }
        while (dirty_count) {
            int socket = dirty[--dirty_count];
            send(socket, peers[socket].output, peers[socket].unsent, MSG_NOSIGNAL);
            peers[socket].unsent = 0;
        }
    }
}
