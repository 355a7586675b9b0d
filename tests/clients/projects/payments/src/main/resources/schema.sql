create table payments (id varchar(100) primary key);
create table notes (text varchar(100));
