// Sends a record, and waits until it is stored.
#include "check.h"
#include <iostream>
#include <ottla.hpp>

int main(int argc, char **argv) {
    ottla::Producer producer(servers(argc, argv));
    auto position = producer.send("orders", ottla::Message("paid").key("7").header("source", "shop")).wait();
    std::cout << "stored at offset " << position.offset << '\n';
    producer.close();
}
