// Starts a Kafka broker in this process, and prints its address.
#include <iostream>
#include <ottla.hpp>

int main() {
    ottla::Broker broker;
    std::cout << "bootstrap.servers=" << broker.bootstrap() << '\n';
}
