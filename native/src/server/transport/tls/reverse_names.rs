//! Finds all names of an address, as Go's resolver does: in the hosts file, or else in DNS.
//!
//! The C library returns only the first name, but a pod has one for each service that selects it.

use std::fs;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use resolv_conf::Config;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer};

const PORT: u16 = 53;

/// The names have no final dot. This blocks on the disk and the network.
pub fn reverse_names(address: IpAddr) -> Vec<String> {
    let listed = in_hosts(&String::from_utf8_lossy(&fs::read("/etc/hosts").unwrap_or_default()), address);
    if !listed.is_empty() {
        return listed;
    }
    let (config, _) = Config::parse_with_errors(&fs::read("/etc/resolv.conf").unwrap_or_default());
    let timeout = Duration::from_secs(config.timeout.max(1).into());
    let servers = config.get_nameservers_or_local();
    let mut tries = (0..config.attempts.max(1)).flat_map(|_| &servers);
    tries.find_map(|server| ask(SocketAddr::new(server.into(), PORT), address, timeout)).unwrap_or_default()
}

fn in_hosts(file: &str, address: IpAddr) -> Vec<String> {
    let lines = file.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        (words.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(words)
    });
    lines.flatten().map(|name| name.trim_end_matches('.').to_owned()).collect()
}

/// None if the server gives no usable answer, so that the next one is asked.
fn ask(server: SocketAddr, address: IpAddr, timeout: Duration) -> Option<Vec<String>> {
    let mut id = [0; 2];
    crate::crypto::provider().secure_random.fill(&mut id).ok()?;
    let name = pointer_name(address);
    let name = Name::new(&name).ok()?;
    let mut query = Packet::new_query(u16::from_be_bytes(id));
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(name.clone(), TYPE::PTR.into(), CLASS::IN.into(), false));
    let question = query.build_bytes_vec().ok()?;
    let mut answer = over_udp(server, &question, timeout)?;
    if header_buffer::has_flags(&answer, PacketFlag::TRUNCATION).ok()? {
        answer = over_tcp(server, &question, timeout)?;
    }
    let answer = Packet::parse(&answer).ok()?;
    let is_ours = answer.id() == query.id() && answer.questions.first()?.qname == name;
    let names = answer.answers.iter().filter_map(|record| match &record.rdata {
        RData::PTR(pointer) => Some(pointer.0.to_string()),
        _ => None,
    });
    (is_ours && matches!(answer.rcode(), RCODE::NoError | RCODE::NameError)).then(|| names.collect())
}

fn pointer_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{}.in-addr.arpa", Ipv4Addr::from_bits(address.to_bits().swap_bytes())),
        IpAddr::V6(address) => {
            let digits = format!("{:032x}", address.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).chain("ip6.arpa".chars()).collect()
        }
    }
}

fn over_udp(server: SocketAddr, question: &[u8], timeout: Duration) -> Option<Vec<u8>> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.set_read_timeout(Some(timeout)).ok()?;
    socket.connect(server).ok()?;
    socket.send(question).ok()?;
    let mut answer = vec![0; u16::MAX.into()];
    let length = socket.recv(&mut answer).ok()?;
    answer.truncate(length);
    Some(answer)
}

fn over_tcp(server: SocketAddr, question: &[u8], timeout: Duration) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, timeout).ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    let mut length = u16::try_from(question.len()).ok()?.to_be_bytes();
    stream.write_all(&[&length, question].concat()).ok()?;
    stream.read_exact(&mut length).ok()?;
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer).ok()?;
    Some(answer)
}

#[cfg(test)]
mod tests {
    use super::pointer_name;

    #[test]
    fn an_address_is_asked_for_backwards() {
        let name = |address: &str| pointer_name(address.parse().expect("it is an address"));
        assert_eq!(name("192.0.2.7"), "7.2.0.192.in-addr.arpa");
        assert_eq!(name("2001:db8::1f"), format!("f.1.{}8.b.d.0.1.0.0.2.ip6.arpa", "0.".repeat(22)));
    }
}
