#!/usr/bin/env bash
# Unpacks NVIDIA's compiler and libraries into a folder: cuda.sh FOLDER. They are conda-forge's
# copies, because those can be fetched file by file. The C++ compiler is the system's.
#
# What this release compiles runs with each driver from 535 on, which Debian 12 has. That of later
# releases wants newer drivers.
set -euo pipefail
folder=$1
[ ! -f "$folder/.made" ] || exit 0

rm -rf "$folder"
"$(dirname "$0")/conda.sh" "$folder" <<'PACKAGES'
noarch/cuda-cccl_linux-64-12.2.140-ha770c72_0.conda \
  85145c32367162bbb6819e0e229e9e7f773d3ae8c74e96c6700c6b545ed60fb8
noarch/cuda-crt-dev_linux-64-12.2.140-ha770c72_1.conda \
  7da1032e657a924e3787389c4209e2ba2d6118dcb68e51078b645d25b89c3edf
linux-64/cuda-crt-tools-12.2.140-ha770c72_1.conda \
  3d1248596057eba3728ae1ffd5e8fa1cb60e2d7cb6918e5b958da3581494133c
noarch/cuda-cudart-dev_linux-64-12.2.140-h59595ed_0.conda \
  a397a9420ea7ab3f3f23759f0943dae59543c2e33e9f93068e3d8175dfa23d5c
noarch/cuda-cudart-static_linux-64-12.2.140-h59595ed_0.conda \
  f451645f4d0f26e6912a1948f78d99f264b3ee788eb8b3f17597825a710d3321
noarch/cuda-cudart_linux-64-12.2.140-h59595ed_0.conda \
  90d639ddee41c9e87495571aa66c5b7083a9b9fffea52b6bda5e8486e3cc10cb
noarch/cuda-driver-dev_linux-64-12.2.140-h59595ed_0.conda \
  9beb50b8de33b0a63c0766862494a29800f521974cb395d5523db84f940e0d9b
noarch/cuda-nvcc-dev_linux-64-12.2.140-ha770c72_1.conda \
  c7650cc170665075aa061a727c163c6887e02f695fad062b80ec2a2b80968371
linux-64/cuda-nvcc-tools-12.2.140-hd3aeb46_1.conda \
  116dbb1f1aadcb15de5038a8998fbc349ec65d8688f528d06d4fddde79288ec8
noarch/cuda-nvvm-dev_linux-64-12.2.140-ha770c72_1.conda \
  54301d33b595fa841cb9637d7268091b4ddca4c605417f560194bc09dfc73cdc
linux-64/cuda-nvvm-impl-12.2.140-h59595ed_1.conda \
  63a7bc584c8de1c9877ee988e8888f08ecca406f686087dd00c944ae5ad2075c
linux-64/cuda-nvvm-tools-12.2.140-h59595ed_1.conda \
  5b2dd47af55d921edfca9f755eb7e8ef8e2521d5c96110b0567ac28d548ad018
linux-64/libcublas-12.2.5.6-hd3aeb46_0.conda \
  7af6a21b53736b5a53c1044808ffd781a6ee1f0a66b618bf3c834a71bdb706aa
linux-64/libcublas-dev-12.2.5.6-hd3aeb46_0.conda \
  24a28cf4f1585e0228f5c4163a0d32856486be8d6bba2041b489bbc38a125d18
PACKAGES
touch "$folder/.made"
